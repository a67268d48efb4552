//go:build linux

package clustertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler"
)

func TestJobRunsAgainIfItsArtifactsAreUnknown(t *testing.T) {
	c := startFileCluster(t, Options{Nodes: 1})
	ci := c.Client(c.ci)
	reply, err := ci.Jobs().Submit(c.Context(), submit("p", "k", "claim", fsmtest.BundleID("lost in a recovery")))
	c.must(err)
	job, err := watchUntilFinished(c.Context(), ci, reply.Job)
	c.must(err)
	if len(job.Attempts) != 2 || !strings.Contains(job.Attempts[0].Outcome.Message, "lost the artifacts") || jobAt(c.Cluster, job.Id).Failures != 0 {
		t.Errorf("the attempts are %v", job.Attempts)
	}
}

func TestJobWaitsForAnInputThatIsBroughtBack(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	old := startFileCluster(t, Options{Nodes: 1})
	b := old.makeArtifacts(old.Nodes[0])
	c := &fileCluster{Cluster: Start(t, Options{Nodes: 1}), builds: NewBuilds()}
	n := c.Nodes[0]
	c.restoreSnapshot(old.saveSnapshot())
	admin := c.Client(c.Admin)
	c.awaitWarning(admin, "are lost (1), made by job 1")
	c.StartWorker(c.NewPool("q", nil), "q", "w1", 1, c.builds)
	ci := c.Client(c.NewClient("other"))

	req := submit("q", "k1", "ok", "1")
	req.Spec.Inputs, req.Client = []uint64{b.proof.Job}, "ci"
	waiting, err := admin.Jobs().Submit(c.Context(), req)
	c.must(err)
	later, err := ci.Jobs().Submit(c.Context(), submit("q", "k2", "ok", "1"))
	c.must(err)
	c.must(errorOf(watchUntilFinished(c.Context(), ci, later.Job)))
	explained, err := admin.Jobs().Explain(c.Context(), &pb.ExplainRequest{Id: waiting.Job})
	c.must(err)
	if len(explained.Job.Attempts) > 0 || !strings.Contains(explained.Why, "whose files are not here yet") {
		t.Errorf("the job does not wait for its input: %v", explained)
	}
	c.checkRefused("a download", errorOf(c.getPiece(c.Admin, n, b.ref(0, nil))), reason.Expired, "no node has it")

	c.must(os.CopyFS(filepath.Join(n.DataDir(), scheduler.FilesDir), os.DirFS(filepath.Join(old.Nodes[0].DataDir(), scheduler.FilesDir))))
	if job, err := watchUntilFinished(c.Context(), admin, waiting.Job); err != nil || len(job.Attempts) != 1 {
		t.Errorf("the job has ended as %v: %v", job, err)
	}
}

func TestFailedJobThatHasLostItsArtifactsIsNamed(t *testing.T) {
	c := startFileCluster(t, Options{Nodes: 1})
	_, err := c.Client(c.ci).Jobs().Submit(c.Context(), submit("p", "k", "claim-and-fail", fsmtest.BundleID("lost in a recovery")))
	c.must(err)
	c.awaitWarning(c.Client(c.Admin), "artifacts were lost before the result arrived (job 1)")
	c.Nodes[0].Server.Store().View(func(s *fsm.State) {
		if _, refusal := s.ArtifactsOf(1); refusal == nil || !strings.Contains(refusal.Message, "were lost") {
			t.Errorf("a download gets %v", refusal)
		}
	})
}
