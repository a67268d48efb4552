package snapshotagent

import (
	"context"
	"time"
)

const (
	// healthInterval is how often a failing agent repeats its report, since the leader may change.
	healthInterval = time.Minute
	healthTimeout  = 5 * time.Second
)

// keepReportingHealth tells the cluster the result of each try, until ctx ends. It runs beside the
// tries, because one of them may hang.
func (a *Agent) keepReportingHealth(ctx context.Context) {
	var repeat <-chan time.Time
	for {
		select {
		case <-a.hasResult:
		case <-repeat:
		case <-ctx.Done():
			return
		}
		isFailing := a.LastError() != ""
		ReportHealth(ctx, a.Cluster, isFailing)
		repeat = nil
		if isFailing {
			repeat = time.After(healthInterval)
		}
	}
}

// ReportHealth tries for a few seconds to tell the cluster whether this machine's agent fails.
func ReportHealth(ctx context.Context, c Cluster, isFailing bool) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	// Ignore the error: the agent logs its failure itself, and the leader forgets a failure that is
	// not reported again.
	_ = c.ReportHealth(ctx, isFailing)
}
