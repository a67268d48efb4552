// Package sharedwait lets each of the jobs that share a download wait for its server by itself.
//
// The download only says that a try has failed, and tries again when a job asks for that. So each job
// has its own time limit, its own log and its own move to another worker, whenever it has joined, and
// the download keeps its progress while any job waits.
package sharedwait

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// Relay connects one download, which calls Do, with the jobs that call Follow.
type Relay struct {
	mu      sync.Mutex
	current *wait         // nil while the server works
	began   chan struct{} // closed when current is set

	pause        *pause // nil unless the server has asked for one
	pauseChanged chan struct{}
}

// wait is one outage of the server.
type wait struct {
	waiter  outage.Waiter
	explain func(error) error
	over    context.Context // ends with the outage
	latest  *failedTry      // the last try that has failed; guarded by Relay.mu
}

// failedTry is a try that has ended with an *outage.Error.
type failedTry struct {
	err    error
	wanted chan struct{} // a job asks for the next try; has a buffer
	next   chan struct{} // closed when the next try has failed too
}

func newFailedTry(err error) *failedTry {
	return &failedTry{err: err, wanted: make(chan struct{}, 1), next: make(chan struct{})}
}

// New returns a relay for one download.
func New() *Relay { return &Relay{began: make(chan struct{}), pauseChanged: make(chan struct{})} }

type relayKey struct{}

// WithRelay returns the context for a shared download.
func WithRelay(ctx context.Context, r *Relay) context.Context {
	return context.WithValue(ctx, relayKey{}, r)
}

// RelayOf returns the relay of a shared download, or nil.
func RelayOf(ctx context.Context) *Relay {
	r, _ := ctx.Value(relayKey{}).(*Relay)
	return r
}

func isOutage(err error) bool {
	_, ok := errors.AsType[*outage.Error](err)
	return ok
}

// Do calls try until it returns no *outage.Error, or ctx ends. The jobs wait with waiter in between, and
// explain makes a job's result from the error with which its wait ends. Calls must not overlap.
func (r *Relay) Do(ctx context.Context, waiter outage.Waiter, explain func(error) error, try func(context.Context) error) error {
	err := try(ctx)
	if !isOutage(err) || ctx.Err() != nil {
		return err
	}
	over, end := context.WithCancel(context.Background())
	w := &wait{waiter: waiter, explain: explain, over: over, latest: newFailedTry(err)}
	r.mu.Lock()
	r.current = w
	close(r.began)
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.current = nil
		r.began = make(chan struct{})
		end()
	}()
	for {
		last := r.latestTry(w)
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-last.wanted:
		}
		if err = try(ctx); !isOutage(err) {
			return err
		}
		r.mu.Lock()
		w.latest = newFailedTry(err)
		r.mu.Unlock()
		close(last.next)
	}
}

func (r *Relay) latestTry(w *wait) *failedTry {
	r.mu.Lock()
	defer r.mu.Unlock()
	return w.latest
}

// Follow waits for the download's server whenever that is necessary, and logs the pauses. It returns
// why the job has given up, or the cause of ctx.
func (r *Relay) Follow(ctx context.Context, log io.Writer) error {
	var pausing sync.WaitGroup
	defer pausing.Wait()
	following, stop := context.WithCancel(ctx)
	defer stop()
	pausing.Go(func() { r.followPauses(following) })
	for ctx.Err() == nil {
		r.mu.Lock()
		w := r.current
		began := r.began
		r.mu.Unlock()
		if w == nil {
			select {
			case <-began:
			case <-ctx.Done():
			}
		} else if err := r.waitOut(ctx, w, log); err != nil {
			return w.explain(err)
		}
	}
	return context.Cause(ctx)
}

// waitOut returns nil when the outage or ctx has ended.
func (r *Relay) waitOut(ctx context.Context, w *wait, log io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.over, cancel)()
	isFirst := true
	err := w.waiter.Do(ctx, log, func(ctx context.Context) error {
		if !isFirst {
			r.latestTry(w).awaitNext(ctx)
		}
		isFirst = false
		return r.latestTry(w).err
	})
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// awaitNext asks for the next try, and returns when that has failed or ctx has ended. One try serves all
// jobs that ask before its end.
func (t *failedTry) awaitNext(ctx context.Context) {
	select {
	case t.wanted <- struct{}{}:
	default:
	}
	select {
	case <-t.next:
	case <-ctx.Done():
	}
}
