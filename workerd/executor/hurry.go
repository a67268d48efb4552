package executor

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/workerd/supervise"
)

// killWhenHurried returns a channel that is closed when kill is closed, or supervise.HangupGrace
// after both ctx has ended and c.Hurry is closed. The user closes c.Hurry to shorten the grace
// period of an attempt that is being stopped. The caller must call stop.
func (c *Console) killWhenHurried(ctx context.Context, kill <-chan struct{}) (merged <-chan struct{}, stop func()) {
	if c.Hurry == nil {
		return kill, func() {}
	}
	killed := make(chan struct{})
	stopped := make(chan struct{})
	var waiting sync.WaitGroup
	waiting.Go(func() {
		var hurry <-chan struct{}
		var timeUp <-chan time.Time
		for stopping := ctx.Done(); ; {
			select {
			case <-stopping:
				stopping = nil
				hurry = c.Hurry
				continue
			case <-hurry:
				hurry = nil
				timeUp = time.After(supervise.HangupGrace)
				continue
			case <-stopped:
				return
			case <-timeUp:
			case <-kill:
			}
			close(killed)
			return
		}
	})
	return killed, func() { close(stopped); waiting.Wait() }
}
