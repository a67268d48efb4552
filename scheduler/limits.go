package scheduler

import (
	"time"

	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/api"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// Limits that a node enforces on requests.
const (
	MaxTimeLimit = api.MaxTimeLimit // longest running time of an attempt, and longest wait of a job
	MaxLogLimit  = api.MaxLogLimit  // bytes in the log of an attempt
	MaxMessage   = api.MaxMessage   // bytes in a gRPC message
)

// DefaultLeaseTTL returns how long a lease lasts with the profile, unless its pool says otherwise.
func DefaultLeaseTTL(p raftnode.Profile) time.Duration { return leader.Timings(p).LeaseTTL }
