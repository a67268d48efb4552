//go:build linux

package processtest

import (
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
)

func TestResetCountsOnlyCopies(t *testing.T) {
	t.Parallel()
	w := start(t, local.Config{Profile: "default"})
	capFile, ci := w.pool("p", nil), w.client("ci")
	worker := w.worker("p", "w", capFile, 1)
	holder := w.nodeWithLog(w.runBuild(ci, "echo", "only here"))
	w.nodeWithLog(w.runBuild(ci, "echo", "and this"))
	w.must(worker.Stop())
	for _, n := range w.cluster.Nodes {
		w.must(n.Process.Stop())
	}
	for i, n := range w.cluster.Nodes {
		if n != holder {
			w.must(os.RemoveAll(logsOf(n)))
			w.must(w.cluster.StartNode(i))
		}
	}
	var a answer
	w.until("a leader without the holder", func() bool {
		a = w.onNode(holder, "reset", "--delete", "--yes")
		return a.code == 0 || strings.Contains(a.err, "build logs")
	})
	w.refused(a, 4, "the only copies of some build logs (", "--force")
	a = w.onNode(holder, "reset", "--yes", "--force")
	w.refused(a, 0, "the only copies of some build logs (", "Do not delete")
}
