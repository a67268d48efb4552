package jobview

import (
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// CountMoved returns how many evicted jobs are certain to be back in the queue. The cluster does not know
// whether a running job's command has exited, so the count leaves out the jobs for which that matters: those
// that the reply names, and those in forfeited.
func CountMoved(r *pb.EvictJobsReply, forfeited []uint64) (moved int) {
	uncertain := slices.Concat(r.GetAtMostOnce(), r.GetKeepArtifacts(), forfeited)
	for _, id := range r.GetJobs() {
		if !slices.Contains(uncertain, id) {
			moved++
		}
	}
	return moved
}

// DescribeEviction returns a sentence for each group of jobs that may not run again after an eviction,
// apart from the running jobs with --at-most-once.
func DescribeEviction(req *pb.EvictJobsRequest, r *pb.EvictJobsReply) (notes []string) {
	if ids := r.GetFinished(); len(ids) > 0 {
		notes = append(notes, fmt.Sprintf("Finished without artifacts, and not repeated: %s.", NameJobs(ids)))
	}
	if ids := r.GetKeepArtifacts(); len(ids) > 0 {
		notes = append(notes, fmt.Sprintf(
			"Still waiting for artifacts from worker %s, or evicted if the command had not exited: %s. "+
				"To give up a job's artifacts, name it: weir worker evict %s %[1]s %[4]d",
			req.Worker, NameJobs(ids), req.Pool, ids[0]))
	}
	if ids := r.GetFromGateway(); len(ids) > 0 {
		notes = append(notes, fmt.Sprintf(
			"From a gateway for OCluster: %s. If that gateway has --fail-lost-builds, a build that has started fails instead of running again.",
			NameJobs(ids)))
	}
	return notes
}
