//go:build linux

package processtest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
)

// An old snapshot and one of another cluster are restored by mistake. The printed command undoes each.
func TestRestoreCanBeUndone(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w, other := start(t, local.Config{Nodes: 1}), start(t, local.Config{Nodes: 1})
	old, foreign := filepath.Join(w.cluster.Dir, "old.snap"), filepath.Join(w.cluster.Dir, "foreign.snap")
	other.worker("p", "w", other.createPool("p", nil), 1)
	other.nodeWithLog(other.runBuild(other.createClient("ci"), "echo", "job 1 of another cluster"))
	other.ok(other.adminAt, "snapshot", "save", foreign)

	w.waitUntil("the feature level", func() bool { return w.status(w.cluster.Nodes[0]).GetAgreedLevel() == fsm.FeatureLevel })
	capFile, ci := w.createPool("p", nil), w.createClient("ci")
	waiting, err := w.clientFromFile(ci).Submit(w.ctx, submit("p", "sh", "-c", "echo $$"))
	w.must(err)
	w.ok(w.adminAt, "snapshot", "save", old)
	w.checkRefused(w.weir(w.adminAt, "snapshot", "save", foreign), 2, "another cluster", "--force")
	w.worker("p", "w", capFile, 1)
	logs := map[uint64]string{}
	for _, job := range []uint64{w.waitForJob(waiting.Job).Id, w.runBuild(ci, "echo", "later")} {
		w.nodeWithLog(job)
		logs[job] = w.ok(ci, "logs", fmt.Sprint(job))
	}
	undo := func(a answer) {
		t.Helper()
		command := regexp.MustCompile(`(?m)^ +weir (snapshot restore .*)$`).FindStringSubmatch(a.err)
		if a.code != 0 || command == nil {
			t.Fatalf("exit code %d: %s", a.code, a.err)
		}
		w.ok(w.adminAt, strings.Fields(command[1])...)
		for job, want := range logs {
			w.waitUntil(fmt.Sprint("the log of job ", job), func() bool { return w.weir(ci, "logs", fmt.Sprint(job)).out == want })
		}
	}

	data, err := os.ReadFile(old)
	w.must(err)
	piped := exec.Command(w.program, "snapshot", "restore", "-", "--yes")
	piped.Stdin = bytes.NewReader(data)
	a := w.launch(piped, w.adminAt).wait()
	w.checkRefused(a, 0, "lacks 1 of the cluster's jobs and 2 of its build logs", "for a day")
	w.waitForJob(waiting.Job) // once more, with another log
	w.nodeWithLog(waiting.Job)
	w.must(w.cluster.Nodes[0].Process.Stop()) // the displaced logs outlast a restart, and a recovery
	w.checkSucceeded(w.onNode(w.cluster.Nodes[0], "recover", "--member", w.cluster.Nodes[0].Name, "--force", "--yes"))
	w.restartNode(w.cluster.Nodes[0])
	undo(a)

	undo(w.weir(w.adminAt, "snapshot", "restore", foreign, "--yes", "--other-cluster"))
	if list := w.ok(w.adminAt, "cap", "list"); strings.Count(list, " admin ") != 1 {
		t.Errorf("the capabilities are\n%s", list)
	}
}
