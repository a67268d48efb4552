//go:build linux

package bench

import (
	"context"
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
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
	syncs.Wake(m.wake)
}

// sendBatches passes all queued messages to send whenever there are any, until send fails or ctx ends.
func (m *outbox[T]) sendBatches(ctx context.Context, send func([]T) error) error {
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-m.wake:
		}
		m.mu.Lock()
		all := m.items
		m.items = nil
		m.mu.Unlock()
		if len(all) == 0 {
			continue
		}
		if err := send(all); err != nil {
			return err
		}
	}
}
