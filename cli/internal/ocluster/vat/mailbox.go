package vat

import (
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
)

// mailbox queues functions for the goroutine in Run to call. Adding one never blocks.
type mailbox struct {
	wake chan struct{}

	mu     sync.Mutex
	todo   []func()
	closed bool
}

func newMailbox() *mailbox { return &mailbox{wake: make(chan struct{}, 1)} }

// put queues f. It returns false if the mailbox is closed.
func (b *mailbox) put(f func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	b.todo = append(b.todo, f)
	syncs.Wake(b.wake)
	return true
}

// runPending calls all queued functions and reports whether there were any.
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

// close calls the remaining functions and rejects new ones.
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
