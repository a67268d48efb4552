package jobview

import (
	"fmt"

	"github.com/weirbuild/weir/proto/pb"
)

// DescribeEviction returns a sentence for each group of jobs that may not run again after an eviction,
// apart from the running jobs with --at-most-once.
func DescribeEviction(req *pb.EvictJobsRequest, r *pb.EvictJobsReply) (notes []string) {
	if ids := r.GetFinished(); len(ids) > 0 {
		notes = append(notes, fmt.Sprintf("Finished without artifacts, and not repeated: %s.", NameJobs(ids)))
	}
	if ids := r.GetKeepArtifacts(); len(ids) > 0 {
		notes = append(notes, fmt.Sprintf(
			"If its command has exited, a job still waits for its artifacts from worker %s: %s. To give them up, name the job: weir worker evict %s %[1]s %[4]d",
			req.Worker, NameJobs(ids), req.Pool, ids[0]))
	}
	if ids := r.GetFromGateway(); len(ids) > 0 {
		notes = append(notes, fmt.Sprintf(
			"From a gateway for OCluster: %s. If that gateway has --fail-lost-builds, a build that has started fails instead of running again.",
			NameJobs(ids)))
	}
	return notes
}
