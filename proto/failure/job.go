package failure

import "github.com/weirbuild/weir/proto/pb"

// IsBuildFailure reports whether an attempt ended in a way that its log may explain.
func IsBuildFailure(o *pb.Outcome) bool {
	return o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED || o.GetKind() == pb.OutcomeKind_OUTCOME_TIMED_OUT
}

// MayHaveReports reports whether a job has artifacts, and few enough to look for reports among them.
func MayHaveReports(j *pb.Job) bool {
	return j.GetArtifacts().GetBundle() != "" && j.Artifacts.Files <= MaxArtifacts
}
