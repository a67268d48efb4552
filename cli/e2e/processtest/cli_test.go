//go:build linux

package processtest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// TestCommands tests the command line as users and scripts see it.
func TestCommands(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	w.createClient("tests")
	capFile := w.createPool("a-pool-with-a-rather-long-name", &pb.PoolConfig{BackoffMs: 50})
	w.worker("a-pool-with-a-rather-long-name", "a-worker-with-a-rather-long-name", capFile, 4)
	ci := w.createClient("a-client-with-a-rather-long-name")
	for name, test := range map[string]func(*world, string){
		"exit-codes": testExitCodes, "signals": testSignals, "request-key": testRequestKey,
		"listings": testListings, "completion": testCompletion, "disconnect": testDisconnect, "top": testTop,
		"progress": testProgress,
	} {
		t.Run(name, func(t *testing.T) { test(w.forSubtest(t), ci) })
	}
}

const longPool = "a-pool-with-a-rather-long-name"

// submitArgs is the command line that runs a program as a build.
func submitArgs(argv ...string) []string {
	return append([]string{"submit", "--pool", longPool, "--"}, argv...)
}

func testExitCodes(w *world, ci string) {
	a := w.weir(ci, submitArgs("echo", "hello")...)
	if a.Code != 0 || a.Out != "Building on a-worker-with-a-rather-long-name\nhello\nJob succeeded\n" || !strings.Contains(a.Err, "succeeded") {
		w.t.Errorf("a build that succeeds: exit code %d, %q, %s", a.Code, a.Out, a.Err)
	}
	w.checkRefused(w.weir(ci, submitArgs("sh", "-c", "exit 42")...), 1, "42")
	w.checkRefused(w.weir(ci, submitArgs("sh", "-c", "kill -9 $$")...), 1, "SIGKILL")
	w.checkRefused(w.weir(ci, submitArgs("no-such-program")...), 1, "no-such-program")
	w.checkRefused(w.weir(ci, "submit", "--pool", longPool, "--timeout", "1s", "--", "sleep", "100"), 1, "time limit of 1s")
	w.checkRefused(w.weir(ci, "submit", "--pool", "nowhere", "--", "true"), 4, `no pool "nowhere"`)
	w.checkRefused(w.weir(ci, "pool", "create", "mine"), 4, "weir cap create")
	w.checkRefused(w.weir(ci, "job", "show", "999999"), 4, "999999")
	w.checkRefused(w.weir(ci, "logs", "999999"), 4, "999999")
	w.checkRefused(w.weir(ci, "submit", "--", "true"), 2, "pool")
	w.checkRefused(w.weir(ci, "submit", "--pool", longPool), 2)
	w.checkRefused(w.weir(ci, "submit", "--pool", longPool, "--commit", "abc", "--", "true"), 2, "--repo")
	w.checkRefused(w.weir(ci, "no-such-command"), 2, "no-such-command")
	w.checkRefused(w.weir(ci, "jobs", "--no-such-flag"), 2, "weir jobs --help")
	w.checkRefused(w.weir(ci, "jobs", "-o", "xml"), 2, "json")
	w.checkRefused(w.weir(ci, "job", "show", "abc"), 2, "not a job id")
	w.checkRefused(w.weir("/no/such/file", "jobs"), 2, "/no/such/file")
}

// testSignals: SIGINT and SIGTERM cancel the build, and wait for its end.
func testSignals(w *world, ci string) {
	for _, s := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		mark := fmt.Sprintf("signal-%d;", s)
		c := w.startWeir(ci, submitArgs("sh", "-c", ": "+mark+" echo begun; sleep 1000; :")...)
		w.WaitUntil("the build", func() bool { return c.out.Contains("begun") })
		w.interruptReader(ci, c, s)
		c.signal(s)
		w.WaitUntil("the cancellation", func() bool { return c.err.Contains("cancelling job") })
		// Send the signal a second time, as timeout(1) does. The command may have exited already.
		_ = c.cmd.Process.Signal(s)
		a := c.wait()
		w.checkRefused(a, 5, "cancelling job", "cancelled")
		if !strings.HasSuffix(a.Out, "\nJob cancelled\n") {
			w.t.Errorf("the log of a build that was cancelled by %v: %q", s, a.Out)
		}
		if why := w.job(c.job()).Outcome.GetMessage(); why != "interrupted by the submitter" {
			w.t.Errorf("the job of %v ended because: %q", s, why)
		}
		if n := len(findProcesses(mark)); n > 0 {
			w.t.Errorf("%d processes of the build are left after %v", n, s)
		}
	}
}

// interruptReader signals a command that reads a build's log, and checks that the build continues.
func (w *world) interruptReader(ci string, build *command, s syscall.Signal) {
	w.t.Helper()
	id := build.job()
	reader := w.startWeir(ci, "logs", "-f", fmt.Sprint(id))
	w.WaitUntil("the log", func() bool { return reader.out.Contains("begun") })
	reader.signal(s)
	if a := reader.wait(); a.Code != 130 || a.Err != "" {
		w.t.Errorf("logs -f that got %v: exit code %d, %q", s, a.Code, a.Err)
	}
	if j := w.job(id); j.State != pb.JobState_JOB_STATE_RUNNING || j.CancelRequested {
		w.t.Errorf("the job whose reader got %v: %v", s, j)
	}
}

// testRequestKey: --detach prints only the job's id. A repeat with the same key finds the same job, even a
// finished one.
func testRequestKey(w *world, ci string) {
	keyed := func(more ...string) []string {
		return append(append([]string{"submit", "--pool", longPool, "--request-key", "ci-4711"}, more...), "--", "echo", "keyed")
	}
	id := w.ok(ci, keyed("--detach")...)
	if _, err := fmt.Sscanf(id, "%d\n", new(int)); err != nil {
		w.t.Errorf("--detach printed %q", id)
	}
	if again := w.ok(ci, keyed("--detach")...); again != id {
		w.t.Errorf("the key found job %q, not %q", again, id)
	}
	a := w.weir(ci, keyed()...)
	if a.Code != 0 || !strings.Contains(a.Out, "\nkeyed\n") || !strings.Contains(a.Err, "already submitted with this request key") {
		w.t.Errorf("a repeat that follows: exit code %d, %q, %s", a.Code, a.Out, a.Err)
	}
	w.checkRefused(w.weir(ci, "submit", "--pool", longPool, "--request-key", "ci-4711", "--", "echo", "other"), 4, "key")
}

// atTerminal runs a weir command on a pseudo-terminal and returns its output.
func (w *world) atTerminal(capFile, line string) string {
	w.t.Helper()
	var out []byte
	var err error
	w.WaitUntil("the cluster to answer weir "+line, func() bool {
		// The program script, from util-linux, provides the pseudo-terminal.
		c := exec.CommandContext(w.ctx, "script", "-qec", w.program+" "+line, "/dev/null")
		c.Env = append(os.Environ(), "WEIR_CAPABILITY="+capFile)
		out, err = c.Output()
		return c.ProcessState.ExitCode() != 3
	})
	if err != nil || len(out) == 0 {
		w.t.Fatalf("weir %s at a terminal: %v, %q", line, err, out)
	}
	return string(out)
}

// testListings checks that every listing prints JSON on request, and otherwise fits 80 columns.
func testListings(w *world, ci string) {
	for line, want := range map[string]string{"pool list -q": longPool + "\n", "worker list -q " + longPool: "a-worker-with-a-rather-long-name\n"} {
		if names := w.ok(w.AdminFile, strings.Fields(line)...); names != want {
			w.t.Errorf("weir %s: %q", line, names)
		}
	}
	w.checkRefused(w.weir(w.AdminFile, "worker", "list", "-q"), 2, "--quiet needs a pool")
	id := strings.TrimSpace(w.ok(ci, append([]string{"submit", "--detach"}, submitArgs("true")[1:]...)...))
	w.WaitUntil("the job's end", func() bool { return strings.Contains(w.ok(ci, "job", "show", id), "succeeded") })
	for _, line := range []string{
		"jobs", "jobs --state settled", "job show " + id, "job explain " + id, "pool list", "pool show " + longPool,
		"client list", "cap list", "cap list --revoked", "worker list", "raft list", "status",
	} {
		args := strings.Fields(line)
		for _, form := range []string{"json", "json=v2"} {
			var parsed map[string]any
			if err := json.Unmarshal([]byte(w.ok(w.AdminFile, append(args, "-o", form)...)), &parsed); err != nil || len(parsed) == 0 {
				w.t.Errorf("weir %s -o %s: %v, %v", line, form, parsed, err)
			}
		}
		for row := range strings.Lines(w.atTerminal(w.AdminFile, line)) {
			if n := utf8.RuneCountInString(strings.TrimRight(row, "\r\n")); n > 80 && (args[0] == "jobs" || args[0] == "worker") {
				w.t.Errorf("weir %s: a row of %d columns: %s", line, n, row)
			}
		}
	}
	if piped := w.ok(w.AdminFile, "jobs"); !strings.Contains(piped, longPool+" ") {
		w.t.Errorf("through a pipe weir jobs shortens names:\n%s", piped)
	}
	if out := w.ok(ci, "pool", "show", longPool); !strings.Contains(out, "0 queued") || strings.Contains(out, "WORKER") {
		w.t.Errorf("what a client sees of its pool: %q", out)
	}
	var made struct{ Job string }
	if err := json.Unmarshal([]byte(w.ok(ci, append([]string{"submit", "--detach", "-o", "json"}, submitArgs("true")[1:]...)...)),
		&made); err != nil || made.Job == "" {
		w.t.Errorf("submit --detach -o json: %v, %v", made, err)
	}
	var numbered struct{ Job uint64 }
	if err := json.Unmarshal([]byte(w.ok(ci, append([]string{"submit", "--detach", "-o", "json=v2"}, submitArgs("true")[1:]...)...)),
		&numbered); err != nil || numbered.Job == 0 {
		w.t.Errorf("submit --detach -o json=v2: %v, %v", numbered, err)
	}
}

// testCompletion: shells complete pools and job ids.
func testCompletion(w *world, ci string) {
	id := strings.TrimSpace(w.ok(ci, append([]string{"submit", "--detach"}, submitArgs("true")[1:]...)...))
	for _, c := range []struct {
		line []string
		want string
	}{
		{[]string{"submit", "--pool", ""}, longPool + "\n"},
		{[]string{"jobs", "--pool", ""}, longPool + "\n"},
		{[]string{"job", "show", ""}, id + "\t"},
		{[]string{"logs", "-f", ""}, id + "\t"},
		{[]string{"job", "cancel", ""}, id + "\t"},
		{[]string{"pool", "show", ""}, longPool + "\n"},
		{[]string{"job", ""}, "explain\t"},
		{[]string{"cap", "create", ""}, "operator"},
	} {
		// Retry, because completion asks any node with a short timeout, and that node may not know
		// the job yet.
		w.WaitUntil(fmt.Sprintf("the completion of %q to have %q", c.line, c.want), func() bool {
			return strings.Contains("\n"+w.weir(ci, append([]string{"__complete"}, c.line...)...).Out, "\n"+c.want)
		})
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if out := w.ok("", "completion", shell); !strings.Contains(out, "weir") {
			w.t.Errorf("completion %s: %q", shell, out)
		}
	}
}

// testDisconnect: with --cancel-on-disconnect a build ends when its submitter
// dies, but not when a node does.
func testDisconnect(w *world, ci string) {
	_, followers := w.FindLeader()
	submit := func(name, capFile string) *command {
		return w.startWeir(capFile,
			append([]string{"submit", "--cancel-on-disconnect"},
				submitArgs("sh", "-c", ": "+name+"; echo begun; sleep 1000; :")[1:]...)...)
	}
	dies, lives := submit("dies", ci), submit("lives", w.capabilityFor(ci, followers...))
	var jobs []uint64
	for _, c := range []*command{dies, lives} {
		w.WaitUntil("the build", func() bool { return c.out.Contains("begun") })
		jobs = append(jobs, c.job())
	}
	// Restart each follower, because one of them forwards the second client's watch to the leader.
	for _, n := range followers {
		w.killNode(n)
		w.RestartNode(n)
	}
	dies.signal(syscall.SIGKILL)
	died := time.Now()
	j := w.waitForJob(jobs[0])
	w.t.Logf("the build was cancelled %v after its submitter's death", time.Since(died).Round(time.Millisecond))
	if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_CANCELLED {
		w.t.Errorf("the job of the dead submitter: %v", j)
	}
	if j := w.job(jobs[1]); j.State != pb.JobState_JOB_STATE_RUNNING || j.CancelRequested || len(j.Attempts) != 1 {
		w.t.Errorf("the job of the submitter that lives: %v", j)
	}
	lives.signal(syscall.SIGINT)
	w.checkRefused(lives.wait(), 5)
}
