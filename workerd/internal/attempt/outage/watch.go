package outage

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// Watch follows the waits of one attempt, so that its worker can report them and move the job.
type Watch struct {
	// Earlier has the wait policies that the job had on the workers that it has left.
	Earlier []WaitPolicy
	// OnWait is called when a pause begins and when it ends. isFirst is set for the attempt's first call.
	OnWait func(service string, isFirst bool)
	// OnMovable is called when the answer of IsMovable may have changed.
	OnMovable func()

	mu          sync.Mutex
	hasWaited   bool
	lacksAccess bool
	movable     []*pause
	interrupted Interruption
	givenUp     []endedWait
}

// endedWait is a wait that has lasted until its limit.
type endedWait struct {
	subject string
	trouble Trouble
}

func (w *Watch) recordGivenUp(subject string, trouble Trouble) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.givenUp = append(w.givenUp, endedWait{subject, trouble})
}

func (w *Watch) hasGivenUp(subject string, trouble Trouble) bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.givenUp, endedWait{subject, trouble})
}

// Interruption is a wait that a deadline has ended.
type Interruption struct {
	Cause error  // of the context
	Last  *Error // the last failed request
}

// recordInterruption records the wait that ends now, if the deadline of ctx has passed.
func recordInterruption(ctx context.Context, last *Error) {
	w, ok := ctx.Value(watchKey{}).(*Watch)
	if !ok || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.interrupted = Interruption{Cause: context.Cause(ctx), Last: last}
}

// LastInterruption returns the attempt's last wait that a deadline has ended, or the zero value.
func LastInterruption(ctx context.Context) Interruption {
	w, ok := ctx.Value(watchKey{}).(*Watch)
	if !ok {
		return Interruption{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.interrupted
}

// pause is the time between two tries. A job moves only during a pause, because a try may be a long
// download that succeeds.
type pause struct {
	service string
	policy  WaitPolicy
	began   time.Time // when the first try failed
	length  time.Duration
}

// Pause is a wait that a busy service has asked for. Unlike those of Waiter.Do, such waits have no limit.
type Pause struct {
	Waiter  Waiter
	Service string
	Began   time.Time // when the service first asked to wait
	Until   time.Time
}

// Sleep returns when the pause or ctx has ended. The job may move meanwhile.
func (p Pause) Sleep(ctx context.Context) {
	watch := watchOf(ctx, p.Waiter.Subject)
	policy := p.Waiter.choosePolicy(Unavailable, p.Waiter.Subject, watch)
	watch.sleepThrough(ctx, &pause{service: p.Service, policy: policy, began: p.Began, length: time.Until(p.Until)})
	recordInterruption(ctx, &Error{Service: p.Service, Err: errors.New("it answered that it gets too many requests (429)")})
}

// MovedError ends an attempt whose job moves to another worker.
type MovedError struct {
	Service string
	Policy  WaitPolicy
}

func (e *MovedError) Error() string {
	return e.Service + " is unavailable, so the job moves to a free worker"
}

type watchKey struct{}

// WithWatch returns a context in which waits are reported to w.
func WithWatch(ctx context.Context, w *Watch) context.Context {
	return context.WithValue(ctx, watchKey{}, w)
}

// watchOf returns the Watch that follows the wait for a subject, or nil.
func watchOf(ctx context.Context, subject string) *Watch {
	if subject == "" {
		return nil
	}
	w, _ := ctx.Value(watchKey{}).(*Watch)
	return w
}

// IsMovable reports whether the attempt has waited long enough to move, and is between two tries.
func (w *Watch) IsMovable() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.movable) > 0
}

// Move calls stop, which must end the attempt's context, if the attempt is movable. No further try begins.
func (w *Watch) Move(stop func(*MovedError)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.movable) > 0 {
		stop(&MovedError{w.movable[0].service, w.movable[0].policy})
	}
}

// LacksAccess reports whether a request has failed for good because this worker lacks what another may have.
func (w *Watch) LacksAccess() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lacksAccess
}

// NoteLackOfAccess records that this worker lacks something that the job needs, and that another may have.
func NoteLackOfAccess(ctx context.Context) {
	w, _ := ctx.Value(watchKey{}).(*Watch)
	w.setLacksAccess(true)
}

// ForgetLackOfAccess records that the job does not need what its worker could not fetch.
func ForgetLackOfAccess(ctx context.Context) {
	w, _ := ctx.Value(watchKey{}).(*Watch)
	w.setLacksAccess(false)
}

func (w *Watch) setLacksAccess(lacks bool) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lacksAccess = lacks
}

func (w *Watch) earlierPolicy(subject uint64) WaitPolicy {
	longest := WaitPolicy{Subject: subject}
	if w == nil {
		return longest
	}
	for _, p := range w.Earlier {
		if p.Subject == subject {
			longest.Limit = max(longest.Limit, p.Limit)
			longest.HasWorked = longest.HasWorked || p.HasWorked
			longest.IsPublic = longest.IsPublic || p.IsPublic
		}
	}
	return longest
}

// sleepThrough returns when the pause or ctx has ended. w may be nil.
func (w *Watch) sleepThrough(ctx context.Context, p *pause) {
	end := time.Now().Add(p.length)
	if w != nil {
		w.reportWait(p.service)
		defer w.reportWait(p.service)
		movableAt := p.began.Add(moveDelay)
		if p.policy.Limit > moveDelay && movableAt.Before(end) && retry.Sleep(ctx, time.Until(movableAt)) == nil {
			w.setMovable(p, true)
			defer w.setMovable(p, false)
		}
	}
	_ = retry.Sleep(ctx, time.Until(end)) // the caller checks ctx
}

func (w *Watch) reportWait(service string) {
	w.mu.Lock()
	isFirst := !w.hasWaited
	w.hasWaited = true
	w.mu.Unlock()
	w.OnWait(service, isFirst)
}

func (w *Watch) setMovable(p *pause, isMovable bool) {
	w.mu.Lock()
	w.movable = slices.DeleteFunc(w.movable, func(other *pause) bool { return other == p })
	if isMovable {
		w.movable = append(w.movable, p)
	}
	w.mu.Unlock()
	w.OnMovable()
}
