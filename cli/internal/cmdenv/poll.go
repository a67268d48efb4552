package cmdenv

import (
	"context"
	"time"
)

// WorkerPollInterval is how often a command checks the workers while it waits for a drain or an update.
const WorkerPollInterval = 500 * time.Millisecond

// PollUntil calls ask repeatedly until it returns true or an error, or ctx ends.
func PollUntil(ctx context.Context, every time.Duration, ask func() (bool, error)) error {
	tick := time.Tick(every)
	for {
		done, err := ask()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if done || err != nil {
			return err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
