package outage

import (
	"context"
	"sync/atomic"
	"time"
)

type queueKey struct{}

// BeginQueuing says that a try of Waiter.Do waits for other jobs, as for a lock, until end is called.
// That time does not show that the service works. Such waits of one try must not overlap.
func BeginQueuing(ctx context.Context) (end func()) {
	queued, ok := ctx.Value(queueKey{}).(*atomic.Int64)
	if !ok {
		return func() {}
	}
	began := time.Now()
	return func() { queued.Add(int64(time.Since(began))) }
}

// timeTry calls try, and returns how long that has taken without its queuing.
func timeTry(ctx context.Context, try func(context.Context) error) (worked time.Duration, err error) {
	var queued atomic.Int64
	began := time.Now()
	err = try(context.WithValue(ctx, queueKey{}, &queued))
	return time.Since(began) - time.Duration(queued.Load()), err
}
