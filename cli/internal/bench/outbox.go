//go:build linux

package bench

import (
	"context"
	"sync"

	"github.com/weirbuild/weir/internal/chans"
)

// outbox is a queue of messages for a stream. Its reader takes all of them at once.
type outbox[T any] struct {
	wake chan struct{}

	mu    sync.Mutex
	items []T
}

func newOutbox[T any]() *outbox[T] { return &outbox[T]{wake: make(chan struct{}, 1)} }

func (m *outbox[T]) add(item T) {
	m.mu.Lock()
	m.items = append(m.items, item)
	m.mu.Unlock()
	chans.Wake(m.wake)
}

// takeAll waits until the queue is not empty, and returns all its messages.
func (m *outbox[T]) takeAll(ctx context.Context) ([]T, error) {
	for {
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-m.wake:
		}
		m.mu.Lock()
		all := m.items
		m.items = nil
		m.mu.Unlock()
		if len(all) > 0 {
			return all, nil
		}
	}
}
