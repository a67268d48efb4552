package files

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// arrivalStallTimeout is how long a push may make no progress before the callers that wait for the
// piece fetch it themselves.
const arrivalStallTimeout = 5 * time.Second

// arrivals tracks the pieces that are being transferred to this node. A caller that needs such a
// piece waits for that transfer, so the piece is transferred only once.
type arrivals struct {
	mu     sync.Mutex
	pieces map[arrivalKey]*arrival
}

type arrivalKey struct {
	bundle string
	number uint32
}

// arrival is a push by another node, or a fetch by this one.
type arrival struct {
	all        *arrivals
	key        arrivalKey
	isPush     bool
	progressAt atomic.Pointer[time.Time] // when a push last made progress
	ended      chan struct{}
}

func (a *arrivals) newArrival(p pieceID, isPush bool) *arrival {
	r := &arrival{all: a, key: arrivalKey{p.bundle.Id, p.number}, isPush: isPush, ended: make(chan struct{})}
	r.noteProgress()
	return r
}

// register records r and returns nil. If another transfer of the same piece is in progress and has
// not stalled, it returns that one instead.
func (a *arrivals) register(r *arrival) (earlier *arrival) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if earlier := a.pieces[r.key]; earlier != nil && !earlier.isStalled() {
		return earlier
	}
	if a.pieces == nil {
		a.pieces = map[arrivalKey]*arrival{}
	}
	a.pieces[r.key] = r
	return nil
}

// beginPush records a push from another node. It does not wait for an earlier transfer, since the
// bytes are already being sent.
func (a *arrivals) beginPush(p pieceID) *arrival {
	r := a.newArrival(p, true)
	a.register(r)
	return r
}

// beginFetch waits until no other transfer of the piece is in progress, and records a fetch. The
// caller must check the disk again before it fetches.
func (a *arrivals) beginFetch(ctx context.Context, p pieceID) (*arrival, error) {
	r := a.newArrival(p, false)
	for ctx.Err() == nil {
		earlier := a.register(r)
		if earlier == nil {
			return r, nil
		}
		earlier.await(ctx)
	}
	return nil, context.Cause(ctx)
}

// awaitPush waits for a push of the piece, if one is in progress. It does not wait for a fetch,
// which could deadlock: the fetch may be waiting for the node that asks.
func (a *arrivals) awaitPush(ctx context.Context, p pieceID) {
	a.mu.Lock()
	r := a.pieces[arrivalKey{p.bundle.Id, p.number}]
	a.mu.Unlock()
	if r != nil && r.isPush {
		r.await(ctx)
	}
}

func (a *arrival) noteProgress() { a.progressAt.Store(new(time.Now())) }

// isStalled reports whether a push has made no progress for arrivalStallTimeout. It is false for a
// fetch, which ends by itself when it stalls.
func (a *arrival) isStalled() bool {
	return a.isPush && time.Since(*a.progressAt.Load()) > arrivalStallTimeout
}

// await returns when the arrival has ended or stalled, or ctx has ended.
func (a *arrival) await(ctx context.Context) {
	for !a.isStalled() {
		select {
		case <-a.ended:
			return
		case <-ctx.Done():
			return
		case <-time.After(arrivalStallTimeout / 5):
		}
	}
}

func (a *arrival) end() {
	a.all.mu.Lock()
	defer a.all.mu.Unlock()
	if a.all.pieces[a.key] == a {
		delete(a.all.pieces, a.key)
	}
	close(a.ended)
}
