//go:build linux

package processtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestResetCountsOnlyCopies(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	capFile, ci := w.createPool("p", nil), w.createClient("ci")
	worker := w.worker("p", "w", capFile, 1)
	holder := w.nodeWithLog(w.runBuild(ci, "echo", "only here"))
	w.nodeWithLog(w.runBuild(ci, "echo", "and this"))
	w.Must(worker.Stop())
	a := w.resetOnlyHolder(holder)
	w.checkRefused(a, 4, "the only copies of some build logs (", "--force")
	a = w.onNode(holder, "reset", "--yes", "--force")
	w.checkRefused(a, 0, "the only copies of some build logs (", "Do not delete")
}

// weir server reset also warns about a build log that the restored state does not refer to, because
// undoing the restore would need that log.
func TestResetCountsOrphanedLogs(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	capFile, ci := w.createPool("p", nil), w.createClient("ci")
	file := filepath.Join(t.TempDir(), "backup")
	w.ok(w.AdminFile, "snapshot", "save", file)
	worker := w.worker("p", "w", capFile, 1)
	holder := w.nodeWithLog(w.runBuild(ci, "echo", "displaced"))
	w.Must(worker.Stop())
	w.ok(w.AdminFile, "snapshot", "restore", file, "--yes")
	w.checkRefused(w.resetOnlyHolder(holder), 4, "the only copies of some build logs (1, with ", "--force")
	w.checkRefused(w.onNode(holder, "reset", "--delete", "--force", "--yes"), 0, "build logs (1, with ", "lost permanently")
}

func TestForcedResetCountsJobs(t *testing.T) {
	t.Parallel()
	w := start(t, local.Config{})
	w.createPool("p", nil)
	w.ok(w.createClient("ci"), "submit", "--pool", "p", "--detach", "--", "true")
	leader, _ := w.FindLeader()
	w.stopNodes()
	w.checkRefused(w.onNode(leader, "reset", "--delete", "--force", "--yes"), 0, "may be the only copy", "this node has 1 job,", "lost permanently")
}

func (w *world) stopNodes() {
	w.t.Helper()
	for _, n := range w.Nodes {
		w.Must(n.Process.Stop())
	}
}

// resetOnlyHolder deletes the build logs of all nodes except holder, and then tries to reset holder
// and delete its data.
func (w *world) resetOnlyHolder(holder *local.Node) (a answer) {
	w.t.Helper()
	w.stopNodes()
	for i, n := range w.Nodes {
		if n != holder {
			w.Must(os.RemoveAll(logsOf(n)))
			w.Must(w.StartNode(i))
		}
	}
	w.WaitUntil("a leader without the holder", func() bool {
		a = w.onNode(holder, "reset", "--delete", "--yes")
		return a.Code == 0 || strings.Contains(a.Err, "build logs")
	})
	return a
}
