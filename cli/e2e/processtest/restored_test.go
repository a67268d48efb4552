//go:build linux

package processtest

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A cluster restored from a backup keeps its workers. Their jobs from after the backup do not keep running,
// and do not block new jobs.
func TestRestoredClusterKeepsWorkers(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{Nodes: 1})
	w.createClient("tests")
	ci := w.createClient("ci")
	w.worker("linux", "w", w.createPool("linux", nil), 4)
	build := func(n int) {
		t.Helper()
		for i := range n {
			w.ok(ci, "submit", "--pool", "linux", "--", "echo", fmt.Sprint(i))
		}
	}
	build(2)
	node := w.Nodes[0]
	backup := w.Dir + "/backup"
	w.Must(node.Process.Stop())
	w.Must(exec.Command("cp", "-a", node.DataDir(), backup).Run())
	w.RestartNode(node)
	build(6)
	w.gatedJob("linux", "lost")
	w.WaitUntil("a build that the backup does not know", func() bool { return w.isJobAlive("lost") })

	w.Must(node.Process.Stop())
	w.Must(os.RemoveAll(node.DataDir()))
	w.Must(os.Rename(backup, node.DataDir()))
	w.RestartNode(node)
	w.WaitUntil("its end", func() bool { return !w.isJobAlive("lost") })
	build(8)
	jobs := w.jobsOf("linux")
	if len(jobs) != 10 {
		t.Errorf("%d jobs, want the two of the backup and eight more", len(jobs))
	}
	for _, j := range jobs {
		if len(j.Attempts) != 1 || j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Errorf("job %d: %v", j.Id, j)
		}
	}
	if log, err := os.ReadFile(node.Process.Log); err != nil || !strings.Contains(string(log), "as after a restore from a backup") {
		t.Errorf("the node's log does not say what it did: %v", err)
	}
}

func (w *world) jobsOf(pool string) []*pb.Job {
	w.t.Helper()
	list, err := w.AdminClient.Jobs().ListJobs(w.ctx, &pb.ListJobsRequest{Pool: pool})
	w.Must(err)
	return list.Jobs
}
