// Package pace spreads transfers over time, so that together they stay below one rate.
package pace

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// Limiter is a rate that several goroutines share. A nil Limiter limits nothing.
type Limiter struct {
	BytesPerSecond int64

	mu     sync.Mutex
	freeAt time.Time // when all transfers so far would have finished at the allowed rate
}

// Wait counts a transfer that has just begun, and returns when the caller may begin its next one. If ctx
// ends first, it returns the cause.
func (l *Limiter) Wait(ctx context.Context, bytes int64) error {
	if l == nil || bytes <= 0 {
		return context.Cause(ctx)
	}
	l.mu.Lock()
	now := time.Now()
	delay := max(0, l.freeAt.Sub(now)) + time.Duration(float64(bytes)/float64(l.BytesPerSecond)*float64(time.Second))
	l.freeAt = now.Add(delay)
	l.mu.Unlock()
	return retry.Sleep(ctx, delay)
}
