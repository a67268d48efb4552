//go:build linux

package processtest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
)

// An old snapshot and a snapshot of another cluster are restored by mistake. Each time, the command
// that weir prints undoes the restore.
func TestRestoreCanBeUndone(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w, other := start(t, local.Config{Nodes: 1}), start(t, local.Config{Nodes: 1})
	old, foreign := w.Path("old.snap"), w.Path("foreign.snap")
	other.worker("p", "w", other.createPool("p", nil), 1)
	other.nodeWithLog(other.runBuild(other.createClient("ci"), "echo", "job 1 of another cluster"))
	other.ok(other.AdminFile, "snapshot", "save", foreign)

	w.WaitUntil("the feature level", func() bool { return w.NodeStatus(w.Nodes[0]).GetAgreedLevel() == fsm.FeatureLevel })
	capFile, ci := w.createPool("p", nil), w.createClient("ci")
	waiting, err := w.DialFile(ci).Submit(w.ctx, submit("p", "sh", "-c", "echo $$"))
	w.Must(err)
	w.ok(w.AdminFile, "snapshot", "save", old)
	w.checkRefused(w.weir(w.AdminFile, "snapshot", "save", foreign), 2, "another cluster", "--force")
	w.worker("p", "w", capFile, 1)
	logs := map[uint64]string{}
	for _, job := range []uint64{w.waitForJob(waiting.Job).Id, w.runBuild(ci, "echo", "later")} {
		w.nodeWithLog(job)
		logs[job] = w.ok(ci, "logs", fmt.Sprint(job))
	}
	undo := func(a answer) {
		t.Helper()
		command := regexp.MustCompile(`(?m)^ +weir (snapshot restore .*)$`).FindStringSubmatch(a.Err)
		if a.Code != 0 || command == nil {
			t.Fatalf("exit code %d: %s", a.Code, a.Err)
		}
		w.ok(w.AdminFile, strings.Fields(command[1])...)
		for job, want := range logs {
			w.WaitUntil(fmt.Sprint("the log of job ", job), func() bool { return w.weir(ci, "logs", fmt.Sprint(job)).Out == want })
		}
	}

	data, err := os.ReadFile(old)
	w.Must(err)
	piped := exec.Command(w.program, "snapshot", "restore", "-", "--yes")
	piped.Stdin = bytes.NewReader(data)
	a := w.launch(piped, w.AdminFile).wait()
	w.checkRefused(a, 0, "lacks 1 of the cluster's jobs and 2 of its build logs", "for a day")
	w.waitForJob(waiting.Job) // the job runs again, and gets a new log
	w.nodeWithLog(waiting.Job)
	// The logs that the restore set aside must survive a restart and a recovery.
	w.Must(w.Nodes[0].Process.Stop())
	w.checkSucceeded(w.onNode(w.Nodes[0], "recover", "--member", w.Nodes[0].Name, "--force", "--yes"))
	w.RestartNode(w.Nodes[0])
	undo(a)

	undo(w.weir(w.AdminFile, "snapshot", "restore", foreign, "--yes", "--other-cluster"))
	if list := w.ok(w.AdminFile, "cap", "list"); strings.Count(list, " admin ") != 1 {
		t.Errorf("the capabilities are\n%s", list)
	}
}
