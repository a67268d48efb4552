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

func (o *outbox[T]) add(item T) {
	o.mu.Lock()
	o.items = append(o.items, item)
	o.mu.Unlock()
	syncs.Wake(o.wake)
}

// sendBatches passes all queued messages to send whenever there are any, until send fails or ctx ends.
func (o *outbox[T]) sendBatches(ctx context.Context, send func([]T) error) error {
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-o.wake:
		}
		o.mu.Lock()
		all := o.items
		o.items = nil
		o.mu.Unlock()
		if len(all) == 0 {
			continue
		}
		if err := send(all); err != nil {
			return err
		}
	}
}
