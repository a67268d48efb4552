//go:build linux

package command

import (
	"os"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/kind/consoletest"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/supervise"
)

func commandTask(argv ...string) executor.Task {
	return task(&pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: argv}}})
}

func TestConsole(t *testing.T) {
	eachMode(t, func(t *testing.T, r *supervise.Runner) {
		consoletest.Kind{Executor: newExecutor(t, r), NewTask: commandTask}.CheckAll(t)
	})
}

func TestConsoleOfAnIsolatedJob(t *testing.T) {
	testenv.Slow(t, "makes namespaces and cgroups")
	if os.Geteuid() != 0 {
		testenv.Missing(t, "this test needs root")
	}
	r := &supervise.Runner{Mode: supervise.Namespace}
	t.Cleanup(r.Close)
	e := newExecutor(t, r, func(c *Config) {
		c.Isolation = Isolation{Tmp: true, IPC: true, UIDs: isolation.UIDRange{First: 3_000_100, Last: 3_000_110}}
		c.Paths, c.Limits = SamePaths, cgroup.Limits{PIDs: 100}
	})
	consoletest.Kind{Executor: e, NewTask: commandTask}.CheckAll(t)
}

func TestTerminalIsHiddenFromOtherJobs(t *testing.T) {
	testenv.Slow(t, "makes namespaces")
	r := &supervise.Runner{Mode: modes()[0]}
	t.Cleanup(r.Close)
	e := newExecutor(t, r)
	const devices = "stat -c 'device %d.' /dev/pts"
	job := consoletest.NewUser(t, true).Start(e, commandTask("sh", "-c", devices+"; read line"))
	job.Await(".\r\n")
	other := consoletest.NewUser(t, true).Start(e, commandTask("sh", "-c", devices))
	other.WantExit(0)
	_, plain := run(t, e, script(devices+` | tr '\n' '\r'; echo`))
	if own := job.Stdout.String(); own == other.Stdout.String() || own == plain {
		t.Errorf("jobs share /dev/pts: %q, %q and %q", own, &other.Stdout, plain)
	}
}
