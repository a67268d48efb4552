package cli

import (
	"context"
	"time"
)

// workerPollInterval is how often a command checks the workers while it waits for a drain or an update.
const workerPollInterval = 500 * time.Millisecond

// pollUntil calls ask repeatedly until it returns true or an error, or ctx ends.
func pollUntil(ctx context.Context, every time.Duration, ask func() (bool, error)) error {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	for {
		done, err := ask()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if done || err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
