package workerd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// attemptTable holds attempts from their grant until their result is stored, and enforces the
// number of slots.
//
// The cluster gives a slot to the next job as soon as a lease is over. The attempt with that lease is then fenced,
// which means that it is being killed, but it may take a while to end. So a new attempt is accepted if it fits beside
// the attempts that are not fenced. It gets its turn to start only when it fits beside all that have had theirs.
type attemptTable struct {
	slots      int
	extraSlots int           // only for interactive attempts
	wake       chan struct{} // buffer 1; gets a value when an attempt has ended

	mu      sync.Mutex
	used    slotCount // slots of all attempts in the table
	taken   slotCount // slots of the attempts that have been given their turn
	running map[uint64]*attempt
	waiting []*attempt // attempts that wait for the slots of fenced attempts that have not ended yet
	closed  string     // why new grants are refused; empty: they are not
}

// slotCount counts the slots of some attempts.
type slotCount struct {
	all   int
	batch int // slots of the attempts that are not interactive
}

func (c *slotCount) add(a *attempt, sign int) {
	c.all += sign * a.slots
	if !a.isInteractive {
		c.batch += sign * a.slots
	}
}

// hasRoom reports whether an attempt fits beside those that are counted.
func (t *attemptTable) hasRoom(counted slotCount, a *attempt) bool {
	counted.add(a, +1)
	return counted.all <= t.slots+t.extraSlots && counted.batch <= t.slots
}

func newAttemptTable(slots, extraSlots int) *attemptTable {
	return &attemptTable{slots: slots, extraSlots: extraSlots, wake: make(chan struct{}, 1), running: map[uint64]*attempt{}}
}

const noFreeSlot = "the worker has no free slot for the job"

// addAttempt adds an attempt. If it returns a refusal, the attempt must not run, but it stays
// in the table until its result is stored.
func (t *attemptTable) addAttempt(a *attempt) (refusal string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.closed != "":
		refusal = t.closed
	case !t.hasRoom(t.leasedSlots(), a):
		refusal = noFreeSlot
	}
	if refusal != "" {
		a.slots = 0
	}
	t.used.add(a, +1)
	t.running[a.lease] = a
	t.waiting = append(t.waiting, a)
	t.giveTurns()
	return refusal
}

// leasedSlots counts the used slots, without those of attempts that are being killed because
// their leases are over. The cluster has already given those to other jobs.
func (t *attemptTable) leasedSlots() slotCount {
	leased := t.used
	for _, a := range t.running {
		if a.isFenced() {
			leased.add(a, -1)
		}
	}
	return leased
}

// giveTurns lets waiting attempts start while slots are free, in the order of their
// grants.
func (t *attemptTable) giveTurns() {
	for len(t.waiting) > 0 && t.hasRoom(t.taken, t.waiting[0]) {
		a := t.waiting[0]
		t.waiting = t.waiting[1:]
		t.taken.add(a, +1)
		close(a.turn)
	}
}

// fencedExitTimeout is how long the next attempt waits for a fenced one to end before it is
// refused.
const fencedExitTimeout = 30 * time.Second

// awaitTurn waits until the attempt has its slots or was stopped.
func (t *attemptTable) awaitTurn(a *attempt) error {
	select {
	case <-a.turn:
	case <-a.ctx.Done():
	case <-time.After(fencedExitTimeout):
		return fmt.Errorf("the worker has no free slot for the job: an earlier job did not end within %v after its lease", fencedExitTimeout)
	}
	return nil
}

func (t *attemptTable) removeAttempt(a *attempt) {
	t.mu.Lock()
	delete(t.running, a.lease)
	t.used.add(a, -1)
	if syncs.IsClosed(a.turn) {
		t.taken.add(a, -1)
	}
	t.waiting = slices.DeleteFunc(t.waiting, func(w *attempt) bool { return w == a })
	t.giveTurns()
	t.mu.Unlock()
	syncs.Wake(t.wake)
}

func (t *attemptTable) findAttempt(lease uint64) (*attempt, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a, ok := t.running[lease]
	return a, ok
}

// listAttempts returns the attempts in the table, in a new slice.
func (t *attemptTable) listAttempts() []*attempt {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.running))
}

func (t *attemptTable) currentLoad() (running, slots int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.running), t.used.all
}

// refuseNewGrants refuses all later grants, for the given reason.
func (t *attemptTable) refuseNewGrants(why string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = why
}

// closeWhenIdle closes the table if nothing runs, and reports whether it did.
func (t *attemptTable) closeWhenIdle(why string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.running) > 0 {
		return false
	}
	t.closed = why
	return true
}

// attempt is what this worker knows of one lease.
type attempt struct {
	lease   uint64
	grant   *pb.Grant
	slots   int
	granted time.Time

	isInteractive bool // the attempt may use the extra slots

	ctx    context.Context
	cancel context.CancelCauseFunc // called with one of the causes in package executor
	kill   chan struct{}           // closed to kill the attempt without a grace period
	turn   chan struct{}           // closed when the attempt has its slots

	progress executor.Progress
	waits    *outage.Watch // follows the attempt's waits for unavailable servers

	exit atomic.Pointer[pb.Outcome] // how the command has ended by itself; see recordExit

	mu     sync.Mutex
	fenced bool                      // the lease is over
	killed bool                      // kill is closed
	log    interface{ Size() int64 } // the attempt's log; nil until it is created
}

func newAttempt(g *pb.Grant) *attempt {
	a := &attempt{lease: g.Lease, grant: g, granted: time.Now(), kill: make(chan struct{}), turn: make(chan struct{})}
	a.ctx, a.cancel = context.WithCancelCause(context.Background())
	return a
}

// stop ends the attempt for one of package executor's causes. A cancellation allows a
// grace period; every other cause kills at once, also during an earlier grace period.
// stop reports whether this call killed the attempt, and not an earlier one.
func (a *attempt) stop(cause error) (kills bool) {
	a.cancel(cause)
	if errors.Is(cause, executor.ErrCancelled) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.fenced = a.fenced || cause == executor.ErrFenced
	if a.killed {
		return false
	}
	a.killed = true
	close(a.kill)
	return true
}

func (a *attempt) isFenced() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.fenced
}

func (a *attempt) setLog(log interface{ Size() int64 }) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.log = log
}

func (a *attempt) logBytes() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.log == nil {
		return 0
	}
	return a.log.Size()
}
