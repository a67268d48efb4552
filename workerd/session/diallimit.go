package session

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// DialLimit limits how many sessions of one process dial at a time, so that thousands of simulated
// workers do not starve each other until all time out. A nil DialLimit allows every dial.
type DialLimit struct {
	all        *semaphore.Weighted
	perAddress int64
	byAddress  sync.Map // from an address to its *semaphore.Weighted
}

// NewDialLimit allows total dials at a time. One address may take only three quarters of them,
// because dials to a frozen node must not hold up the dials to other nodes.
func NewDialLimit(total int64) *DialLimit {
	return &DialLimit{all: semaphore.NewWeighted(total), perAddress: total * 3 / 4}
}

func (l *DialLimit) forAddress(addr string) *semaphore.Weighted {
	places, _ := l.byAddress.LoadOrStore(addr, semaphore.NewWeighted(l.perAddress))
	return places.(*semaphore.Weighted)
}

// tryAcquire reports whether a dial may begin now. If so, the caller must call release afterwards.
func (l *DialLimit) tryAcquire(addr string) bool {
	if l == nil {
		return true
	}
	if !l.forAddress(addr).TryAcquire(1) {
		return false
	}
	if !l.all.TryAcquire(1) {
		l.forAddress(addr).Release(1)
		return false
	}
	return true
}

// acquire waits until a dial may begin. Unless it fails, the caller must call release afterwards.
func (l *DialLimit) acquire(ctx context.Context, addr string) error {
	if l == nil {
		return nil
	}
	if err := l.forAddress(addr).Acquire(ctx, 1); err != nil {
		return err
	}
	if err := l.all.Acquire(ctx, 1); err != nil {
		l.forAddress(addr).Release(1)
		return err
	}
	return nil
}

func (l *DialLimit) release(addr string) {
	if l != nil {
		l.all.Release(1)
		l.forAddress(addr).Release(1)
	}
}
