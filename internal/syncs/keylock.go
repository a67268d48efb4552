package syncs

import (
	"context"
	"sync"
)

// This file has one lock for each key, so that jobs do not download the same thing at once.

// KeyLocks is a set of locks. Its zero value is ready for use.
type KeyLocks[K comparable] struct {
	held sync.Map // for each locked key, a channel that is closed when it is unlocked
}

// Lock waits for the lock of a key, until ctx ends.
func (l *KeyLocks[K]) Lock(ctx context.Context, key K) (unlock func(), err error) {
	for unlock == nil && err == nil {
		unlock, err = l.LockOrWait(ctx, key)
	}
	return unlock, err
}

// LockOrWait takes the lock of a key if it is free. Otherwise it waits until the current holder has
// unlocked it or ctx ends, and returns a nil function.
func (l *KeyLocks[K]) LockOrWait(ctx context.Context, key K) (unlock func(), err error) {
	own := make(chan struct{})
	other, isHeld := l.held.LoadOrStore(key, own)
	if !isHeld {
		return func() {
			l.held.Delete(key)
			close(own)
		}, nil
	}
	select {
	case <-other.(chan struct{}):
		return nil, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
