// Package phase measures where an attempt's time goes. Code marks its phase on the attempt's
// context:
//
//	defer phase.Begin(ctx, phase.Fetching)()
//
// Each moment counts once, for the open phase that began last, or else as Running. So phases may
// nest and overlap, and their sum is the attempt's time.
package phase

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// Name is the name of a phase, as users see it: at most 32 lowercase letters and spaces.
type Name string

// The phases.
const (
	Waiting     Name = "waiting"
	Fetching    Name = "fetching"
	CheckingOut Name = "checking out"
	Downloading Name = "downloading files"
	Pulling     Name = "pulling the image"
	Running     Name = "running"
	Checking    Name = "checking the worker"
	Uploading   Name = "uploading files"
)

// order is the order in which phases are reported.
var order = []Name{Waiting, Fetching, CheckingOut, Downloading, Pulling, Running, Checking, Uploading}

// timer measures the phases of one attempt.
type timer struct {
	mu    sync.Mutex
	open  []*Name // in the order of their beginning
	since time.Time
	spent map[Name]time.Duration
}

type timerKey struct{}

// Start begins to measure an attempt that has already waited for some time.
func Start(ctx context.Context, waited time.Duration) context.Context {
	t := &timer{since: time.Now(), spent: map[Name]time.Duration{Waiting: waited}}
	return context.WithValue(ctx, timerKey{}, t)
}

// Begin begins a phase, which lasts until end is first called. It does nothing if ctx has no timer.
func Begin(ctx context.Context, name Name) (end func()) {
	t, ok := ctx.Value(timerKey{}).(*timer)
	if !ok {
		return func() {}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chargeElapsed()
	t.open = append(t.open, &name)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.chargeElapsed()
		t.open = slices.DeleteFunc(t.open, func(open *Name) bool { return open == &name })
	}
}

// Spent returns the time of each phase that has begun so far, or nil if ctx has no timer.
func Spent(ctx context.Context) (phases []*pb.Phase) {
	t, ok := ctx.Value(timerKey{}).(*timer)
	if !ok {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chargeElapsed()
	for _, name := range order {
		if spent, begun := t.spent[name]; begun {
			phases = append(phases, &pb.Phase{Name: string(name), DurationMs: spent.Milliseconds()})
		}
	}
	return phases
}

// chargeElapsed adds the time since its last call to the current phase.
func (t *timer) chargeElapsed() {
	current := Running
	now := time.Now()
	if len(t.open) > 0 {
		current = *t.open[len(t.open)-1]
	}
	t.spent[current] += now.Sub(t.since)
	t.since = now
}
