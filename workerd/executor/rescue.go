package executor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
)

// Time limits for storing the workspace changes of a command that was stopped. The worker still
// stores them, because a user may have typed them by hand.
const (
	rescueTimeout       = 5 * time.Minute
	urgentRescueTimeout = 10 * time.Second // applies once the worker is told to stop at once
)

// withGracePeriod returns a context that ends rescueTimeout after ctx ends, or urgentRescueTimeout
// after kill is closed. It ends at once if the attempt was fenced. The caller must call release.
func withGracePeriod(ctx context.Context, kill <-chan struct{}) (lasting context.Context, release func()) {
	lasting, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	var waiting sync.WaitGroup
	waiting.Go(func() {
		var timeUp, urgentTimeUp <-chan time.Time
		for stopping := ctx.Done(); lasting.Err() == nil; {
			select {
			case <-stopping:
				stopping = nil
				timeUp = time.After(rescueTimeout)
				if IsFenced(ctx) {
					cancel(ErrFenced)
				}
			case <-kill:
				kill = nil
				urgentTimeUp = time.After(urgentRescueTimeout)
			case <-timeUp:
				cancel(errors.New("the cluster has not taken them in time"))
			case <-urgentTimeUp:
				cancel(errors.New("the worker could not wait for the cluster"))
			case <-lasting.Done():
			}
		}
	})
	return lasting, func() { cancel(nil); waiting.Wait() }
}

// IsFenced reports whether an attempt was stopped because its lease is over. The cluster accepts at
// most a late result from such an attempt, and the artifacts that it has packed already.
func IsFenced(ctx context.Context) bool { return errors.Is(context.Cause(ctx), ErrFenced) }

// rescueChanges stores the workspace changes of a command that was stopped.
func (c *collection) rescueChanges(user *Console) {
	if c.err == nil {
		c.err = c.artifacts.Upload(c.storing, c)
	}
	switch {
	case c.err != nil:
		c.tellUser(user, fmt.Sprintf("the command's changes could not be stored after all: %v", c.err))
	case c.artifacts.Refusal != nil:
		c.tellUser(user, c.artifacts.Refusal.Error())
	}
}

func (c *collection) tellUser(user *Console, line string) {
	c.writeLine(line)
	user.ShowNotice(verdict.OneLine(mask.String(line, c.job.Secrets...)))
}
