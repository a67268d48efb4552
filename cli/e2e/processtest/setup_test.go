//go:build linux

package processtest

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/network/freeport"
)

// TestSetupPlanWaitsAndFinishes tests weir setup plan. The test starts the node and the worker
// directly instead of running weir setup apply, which needs systemd and is tested in
// cli/release/packages.
func TestSetupPlanWaitsAndFinishes(t *testing.T) {
	t.Parallel()
	w, dir := withoutCluster(t), weirtest.PublicDir(t)
	startWeir := func(line string, more ...string) *command {
		cmd := exec.Command(weirtest.Program(t), append(strings.Fields(line), more...)...)
		cmd.Dir = dir
		return w.launch(cmd, "")
	}
	address, err := freeport.Find("127.0.0.1")
	w.Must(err)
	plan := startWeir("setup plan --finish --dir mine --profile local", address)
	w.WaitUntil("the plan's files", func() bool { return plan.out.Contains("apply worker.cap") || plan.hasExited() })
	if a := startWeir("setup finish --dir mine --wait 1s").wait(); a.Code != 3 || !strings.Contains(a.Err, "`weir setup finish --dir mine` again") {
		t.Errorf("without a node: %+v", a)
	}

	startWeir("server --name n1 --tls-dir mine/tls/n1 --data-dir n1 --bootstrap-expect 1 --profile local --http-listen=",
		"--listen", address, "--advertise", address)
	flags := []string{"--state-dir", dir + "/w1"}
	if os.Geteuid() == 0 {
		flags = append(flags, "--job-user", "nobody")
	}
	worker := startWeir("worker --connect mine/worker.cap --name w1 --allow-command --min-free 0 --metrics-listen= --one-job", flags...)
	a := plan.wait()
	w.checkSucceeded(a)
	if !strings.Contains(a.Err, "succeeded on worker w1") || !strings.Contains(a.Out, "The cluster works") {
		t.Errorf("it said: %s%s", a.Out, a.Err)
	}
	w.checkSucceeded(worker.wait())
	if a := startWeir("logs 1 --tail 20 --timestamps --connect mine/ci.cap").wait(); !strings.Contains(a.Out, "Hello from weir\n") {
		t.Errorf("the log of the test build: %+v", a)
	}
}

func TestSetupPlanReplacesLostWorkerFile(t *testing.T) {
	t.Parallel()
	w, dir := withoutCluster(t), t.TempDir()
	plan := func() answer {
		return w.launch(exec.Command(weirtest.Program(t), "setup", "plan", "--dir", dir, "127.0.0.1"), "").wait()
	}
	w.checkSucceeded(plan())
	w.Must(os.Remove(dir + "/worker.cap"))
	w.checkAnswer(plan(), 0, "worker.cap was missing")
	// With admin.cap present, the cluster may already know the missing worker capability, so the
	// plan must not replace it.
	w.Must(os.Rename(dir+"/worker.cap", dir+"/admin.cap"))
	w.checkAnswer(plan(), 0, "copy /etc/weir/worker.cap back")
	if _, err := os.Stat(dir + "/worker.cap"); err == nil {
		t.Error("it has written a capability that the cluster will never know")
	}
}
