//go:build linux

package processtest

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A build that ends while the cluster has no quorum keeps its artifacts, and its draining worker saves
// its cache. A new worker then gets both.
func TestWorkerStoresFilesAfterAnOutage(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	w := start(t, local.Config{Nodes: 3})
	workerCap, ci := w.createPool("p", nil), w.createClient("ci")
	first := w.worker("p", "w1", workerCap, 1)
	script := fmt.Sprintf(
		`echo built > out; echo warm > ~/c/file; : > %[1]s-begun; until [ -e %[1]s ]; do sleep 0.05; done; : > %[1]s-ended`,
		filepath.Join(w.shared, "gate"))
	req := submit("p", "sh", "-c", script)
	req.Spec.Artifacts, req.Spec.Caches = []string{"out"}, []string{"~/c"}
	build, err := w.DialFile(ci).Submit(w.ctx, req)
	w.Must(err)
	w.WaitUntil("the build to begin", func() bool { return w.exists("gate-begun") })

	leader, followers := w.FindLeader()
	w.killNode(leader)
	w.killNode(followers[0])
	w.touch("gate")
	w.WaitUntil("the build to end", func() bool { return w.exists("gate-ended") })
	w.Must(first.Signal(syscall.SIGTERM))
	w.RestartNode(followers[0])
	job := w.waitForJob(build.Job)
	if len(job.Attempts) != 1 || job.Attempts[0].Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Fatalf("the build has ended as %v", job)
	}
	w.waitForExit(first)

	w.worker("p", "w2", workerCap, 1)
	log := w.ok(ci, "submit", "--pool", "p", "--input", fmt.Sprint(build.Job), "--cache", "~/c", "--", "sh", "-c", "cat out ~/c/file")
	if !strings.Contains(log, "\nbuilt\nwarm\n") {
		t.Errorf("the new worker has not got the artifacts and the cache:\n%s", log)
	}
}
