//go:build linux

package clustersim

import (
	"slices"
	"sort"
	"sync"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
)

// director runs actions at their times, one after the other, while all other goroutines are blocked.
// Any goroutine may call after. Only the director's goroutine may call the other methods.
type director struct {
	wake chan struct{}

	mu      sync.Mutex
	actions []action // by time
}

type action struct {
	at time.Time
	do func()
}

func newDirector() *director { return &director{wake: make(chan struct{}, 1)} }

// after has the director call do, which must not wait for the clock.
func (d *director) after(delay time.Duration, do func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := time.Now().Add(delay)
	i := sort.Search(len(d.actions), func(i int) bool { return d.actions[i].at.After(at) })
	d.actions = slices.Insert(d.actions, i, action{at, do})
	syncs.Wake(d.wake)
}

// repeat calls do again and again, after the pause that it returns.
func (d *director) repeat(do func() (pause time.Duration)) {
	d.after(do(), func() { d.repeat(do) })
}

// sleep lets the cluster run.
func (d *director) sleep(duration time.Duration) { d.runUntil(duration, func() bool { return false }) }

// runUntil lets the cluster run until an action has made isDone true, or the limit has passed.
func (d *director) runUntil(limit time.Duration, isDone func() bool) bool {
	end := time.Now().Add(limit)
	for {
		synctest.Wait()
		directorSteps.Add(1)
		if isDone() {
			return true
		}
		do, next := d.takeAction(end)
		switch {
		case do != nil:
			do()
		case !time.Now().Before(end):
			return false
		default:
			awaitSignal(d.wake, next)
		}
	}
}

// takeAction returns an action that is due. Otherwise it returns when to look again.
func (d *director) takeAction(end time.Time) (do func(), next time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.actions) == 0 || d.actions[0].at.After(end) {
		return nil, end
	}
	first := d.actions[0]
	if first.at.After(time.Now()) {
		return nil, first.at
	}
	d.actions = d.actions[1:]
	return first.do, next
}

// runBeside calls work on another goroutine, and lets the cluster run until work returns.
func (d *director) runBeside(work func()) {
	isDone := false
	go func() {
		work()
		d.after(0, func() { isDone = true })
	}()
	if !d.runUntil(2*time.Hour, func() bool { return isDone }) {
		panic("simulation: a call has not returned within two hours")
	}
}

// awaitSignal waits for a value from wake, or until a time unless that is zero.
func awaitSignal(wake <-chan struct{}, until time.Time) {
	if until.IsZero() {
		<-wake
		return
	}
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-wake:
	case <-timer.C:
	}
}

// gate holds goroutines up while at least one fault keeps it shut.
type gate struct {
	mu     sync.Mutex
	shutBy int
	opened chan struct{}
}

func (g *gate) shut() (open func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.shutBy == 0 {
		g.opened = make(chan struct{})
	}
	g.shutBy++
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.shutBy--
		if g.shutBy == 0 {
			close(g.opened)
		}
	}
}

func (g *gate) isShut() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.shutBy > 0
}

// pass waits until the gate is open, or giveUp is closed.
func (g *gate) pass(giveUp <-chan struct{}) {
	g.mu.Lock()
	isShut, opened := g.shutBy > 0, g.opened
	g.mu.Unlock()
	if !isShut {
		return
	}
	select {
	case <-opened:
	case <-giveUp:
	}
}
