package sharedwait

import (
	"context"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// pause is a time for which a busy server has told the download to wait.
type pause struct {
	outage.Pause
	over context.Context
}

// Pause makes the download wait until a pause or ctx ends. Meanwhile the jobs report the wait, and may move.
func (r *Relay) Pause(ctx context.Context, p outage.Pause) {
	over, end := context.WithCancel(context.Background())
	defer end()
	own := &pause{p, over}
	r.swapPause(nil, own)
	defer r.swapPause(own, nil)
	_ = retry.Sleep(ctx, time.Until(p.Until)) // the caller checks ctx
}

// swapPause replaces the current pause, if that is old.
func (r *Relay) swapPause(old, next *pause) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pause == old {
		close(r.pauseChanged)
		r.pause = next
		r.pauseChanged = make(chan struct{})
	}
}

// followPauses takes part in the download's pauses until ctx ends.
func (r *Relay) followPauses(ctx context.Context) {
	for ctx.Err() == nil {
		r.mu.Lock()
		p := r.pause
		changed := r.pauseChanged
		r.mu.Unlock()
		if p != nil {
			p.sleepUntilOver(ctx)
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (p *pause) sleepUntilOver(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.over, cancel)()
	p.Sleep(ctx)
}
