package vat

import "sync"

// mailbox holds what Run is to do for others. Whoever puts something into it never waits.
type mailbox struct {
	wake chan struct{}

	mu     sync.Mutex
	todo   []func()
	closed bool
}

func newMailbox() *mailbox { return &mailbox{wake: make(chan struct{}, 1)} }

// put returns false if nobody will do it any more.
func (b *mailbox) put(f func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.todo = append(b.todo, f)
	select {
	case b.wake <- struct{}{}:
	default:
	}
	return true
}

// runPending does everything that is there, and returns whether there was something.
func (b *mailbox) runPending() bool {
	b.mu.Lock()
	todo := b.todo
	b.todo = nil
	b.mu.Unlock()
	for _, f := range todo {
		f()
	}
	return len(todo) > 0
}

// close does what is left, and takes no more.
func (b *mailbox) close() {
	for !b.closeIfEmpty() {
		b.runPending()
	}
}

func (b *mailbox) closeIfEmpty() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = len(b.todo) == 0
	return b.closed
}
