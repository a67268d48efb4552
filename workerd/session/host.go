package session

import "github.com/weirbuild/weir/proto/pb"

// Host is the worker that a session reports on. Only one session at a time calls it, from
// several goroutines. Its methods must not block.
type Host interface {
	// Running returns the accepted attempts that have no result yet.
	Running() []*pb.RunningAttempt
	// HighestLease returns the highest lease number ever recorded.
	HighestLease() uint64
	// Status reports whether the worker accepts new jobs.
	Status() *pb.WorkerStatus
	// Results returns every result that the cluster has not acknowledged. Until its result is
	// acknowledged, an attempt is always listed by either Running or Results.
	Results() []*pb.FinishedAttempt
	// Pruned returns the cache hints whose caches have been deleted and that the cluster has not
	// acknowledged yet. The parameter most limits their number.
	Pruned(limit int) []*pb.PrunedHint

	// Welcome is called when the cluster accepts the worker. An error means that this is
	// the wrong cluster, and ends the session permanently.
	Welcome(*pb.Welcome) error
	// Grants, Stops and the acknowledgements carry the cluster's decisions. A grant may
	// repeat a known lease.
	Grants([]*pb.Grant)
	Stops([]*pb.Stop)
	FinishAcks([]*pb.FinishAck)
	PrunedAcks([]*pb.PrunedHint)
}
