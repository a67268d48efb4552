//go:build linux

package citest

import (
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
)

// In each mix with 0.13.0, a step that passes there passes, and a change that is reported there is not lost silently.
func TestStepChangesInEachMixWithLastRelease(t *testing.T) {
	testenv.Slow(t, "runs a cluster of the last release")
	t.Parallel()
	released, current := weirtest.ReleasedProgram(t), weirtest.Program(t)
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1, Binary: released})
	w.commit(map[string]string{".weir.yaml": "pool: " + pool, "gen": "old"})
	checkOnlyListed := func(client, worker string) {
		t.Helper()
		w.checkSteps(`WEIR=`+client+`; FLAGS='--label name=`+worker+` --artifact gen' job 'echo new | tee gen >added'; grep new gen
			FLAGS='--label name=`+worker+`' job 'echo newer >gen'`, 1, `do not come back: "added"`, hasSucceeded, "see that: gen\n")
	}

	old := w.startWorker("old")
	w.Binary = current
	w.startWorker("new")
	checkOnlyListed(current, "old")
	checkOnlyListed(current, "new")
	checkOnlyListed(released, "new")

	node := w.Nodes[0]
	w.Must(node.Process.Stop())
	w.RestartNode(node)
	w.WaitUntil("the new feature level", func() bool { return w.NodeStatus(node).GetAgreedLevel() == fsm.FeatureLevel })
	w.WaitForWorker(pool, "old")
	w.WaitForWorker(pool, "new")
	checkOnlyListed(current, "old")
	checkOnlyListed(released, "old")

	w.Must(old.Stop())
	w.WaitUntil("the old worker to leave", func() bool {
		worker, _ := w.FindWorker(pool, "old")
		return !worker.GetConnected()
	})
	checkOnlyListed(released, "new")

	// A retry by the older client follows the job of the newer one.
	const retried = `FLAGS='--ci-step same' job 'echo new >gen'`
	w.checkSteps(retried+`; grep new gen`, 0)
	w.checkSteps(`WEIR=`+released+`; `+retried, 1, "already submitted", "see that: gen\n")
}
