package session

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/proto/pb"
)

// checkLeaderLevel returns an error if the leader would misread this worker's reports. The worker tries again: a
// leader of 0.13.0 has a low level too, until all members of a new or upgraded cluster have started.
func (s *Session) checkLeaderLevel(w *pb.Welcome) error {
	s.isLeaderTooOld = w.FeatureLevel < release.BaseLevel
	if !s.isLeaderTooOld {
		return nil
	}
	return status.Errorf(codes.FailedPrecondition,
		"the cluster uses feature level %d, and this worker needs %d: start all nodes. If they run an older release, %s",
		w.FeatureLevel, release.BaseLevel, release.UpgradeAdvice)
}

// helloStatus returns the status for a hello. A leader that is too old must not grant jobs, which would wait for this
// worker in vain. A session that does begin sends the real status in its first message.
func (s *Session) helloStatus() *pb.WorkerStatus {
	if s.isLeaderTooOld {
		return &pb.WorkerStatus{Why: "the cluster's feature level is too low for this worker: upgrade and start all nodes"}
	}
	return s.host.Status()
}
