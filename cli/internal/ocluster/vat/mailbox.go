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
func (m *mailbox) put(f func()) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return false
	}
	m.todo = append(m.todo, f)
	syncs.Wake(m.wake)
	return true
}

// runPending calls all queued functions and reports whether there were any.
func (m *mailbox) runPending() bool {
	m.mu.Lock()
	todo := m.todo
	m.todo = nil
	m.mu.Unlock()
	for _, f := range todo {
		f()
	}
	return len(todo) > 0
}

// close calls the remaining functions and rejects new ones.
func (m *mailbox) close() {
	for !m.closeIfEmpty() {
		m.runPending()
	}
}

func (m *mailbox) closeIfEmpty() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = len(m.todo) == 0
	return m.closed
}
