//go:build linux && !quick

package streamtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func TestMain(m *testing.M) { os.Exit(weirtest.Main(m)) }

// world is a cluster with the pool "p" and the client "me", and a working tree for that client.
type world struct {
	weirtest.Fixture
	workers map[string]*local.Process
	tree    string
	shared  string // a directory that jobs may write to
	user    string // the file of the capability that commands use
}

func startWorld(t testing.TB, nodes, slots int, workerFlags ...string) *world {
	// Use a long lease TTL. With a short one, leases would expire on a busy machine.
	return startWorldWithLease(t, nodes, slots, time.Minute, workerFlags...)
}

func startWorldWithLease(t testing.TB, nodes, slots int, lease time.Duration, workerFlags ...string) *world {
	return startWorldWithConfig(t, local.Config{Nodes: nodes}, slots, lease, workerFlags...)
}

func startWorldWithConfig(t testing.TB, config local.Config, slots int, lease time.Duration, workerFlags ...string) *world {
	testenv.Slow(t, "runs a cluster as processes")
	w := &world{Fixture: weirtest.Start(t, config), workers: map[string]*local.Process{}}
	w.tree, w.shared, w.user = w.Path("tree"), w.Path("shared"), w.Path("me.cap")
	w.Must(errors.Join(os.MkdirAll(w.tree+"/sub", 0o755), os.WriteFile(w.tree+"/sub/file", []byte("text\n"), 0o644),
		os.Mkdir(w.shared, 0o777), os.Chmod(w.shared, 0o777)))
	w.Must(exec.Command("git", "init", "-q", w.tree).Run())
	w.RunAsAdmin("pool", "create", "p", "--backoff", "10ms", "--lease-ttl", lease.String(), "--worker-cap", w.Path("worker.cap"))
	w.RunAsAdmin("client", "add", "me", "--file", w.user)
	w.startWorker("w1", slots, workerFlags...)
	return w
}

// runSubtests runs tests one after another on the same cluster.
func (w *world) runSubtests(tests map[string]func(*world)) {
	for name, test := range tests {
		w.TB.(*testing.T).Run(name, func(t *testing.T) {
			own := *w
			own.TB = t
			test(&own)
		})
		w.cancelAllJobs()
	}
}

// cancelAllJobs waits until no job holds a slot or a workspace.
func (w *world) cancelAllJobs() {
	list, err := w.AdminClient.Jobs().ListJobs(w.Context(), &pb.ListJobsRequest{})
	w.Must(err)
	for _, job := range list.Jobs {
		if job.Outcome == nil {
			w.cancelJob(job)
		}
	}
}

// cancelJob cancels a job and waits until it has finished. It also works after the test's context
// has ended.
func (w *world) cancelJob(job *pb.Job) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	_, err := w.AdminClient.Jobs().Cancel(ctx, &pb.CancelRequest{Id: job.Id})
	w.Must(errors.Join(err, w.AdminClient.Watch(ctx, &pb.WatchRequest{Id: job.Id}, func(*pb.JobEvent) error { return nil })))
}

func (w *world) startWorker(name string, slots int, more ...string) {
	flags := append([]string{"--pool", "p", "--slots", fmt.Sprint(slots), "--health-check", "0"}, more...)
	w.workers[name] = w.StartHostWorker(nil, name, w.Path("worker.cap"), flags...)
	w.WaitForWorker("p", name)
}

// killLeader kills the leader, and returns the function that starts it again.
func (w *world) killLeader() (restart func()) {
	n, _ := w.FindLeader()
	n.Process.Kill()
	return func() {
		w.Must(w.StartNode(slices.Index(w.Nodes, n)))
		w.WaitUntil("all nodes to be ready", func() bool {
			return !slices.ContainsFunc(w.AdminClient.Survey(w.Context()), func(r client.NodeReport) bool { return !r.Status.GetReady() })
		})
	}
}

// command returns a command that runs in the working tree, with weir in its PATH and the user's
// capability in its environment.
func (w *world) command(name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(w.Context(), 10*time.Minute)
	w.Cleanup(cancel)
	c := exec.CommandContext(ctx, name, args...)
	home := w.Path("home")
	c.Dir, c.Env = w.tree, []string{
		"PATH=" + filepath.Dir(w.Binary) + ":" + os.Getenv("PATH"), "HOME=" + home, "TERM=xterm",
		"WEIR_POOL=p", "WEIR_CAPABILITY=" + w.user, "SHARED=" + w.shared,
	}
	return c
}

type result = weirtest.Result

// delayNotice matches the notices that weir prints if a step is slow, as any step may be on a busy
// machine.
var delayNotice = regexp.MustCompile(`weir: (` + strings.Join([]string{
	`the \w+ waits for your edits.*`, `the command waits for .* to (start|end), since .*`, `job \d+ is waiting: .*`, `.*; trying (again|another)`,
	`the cluster does not answer; .*(\n  .*)*\n.*`, `the cluster answers again`,
}, "|") + `)\n`)

func dropDelayNotices(said string) string { return delayNotice.ReplaceAllString(said, "") }

// runScript runs a script in the working tree. The result has no notices about delays.
func (w *world) runScript(script string) result {
	r := weirtest.Run(w.TB, w.command("bash", "-c", script))
	r.Out, r.Err = dropDelayNotices(r.Out), dropDelayNotices(r.Err)
	return r
}

// expect runs a script, which must exit with want.Code and print exactly want.Out. Its standard
// error must contain want.Err, and must be empty if want.Err is empty.
func (w *world) expect(script string, want result) {
	w.Helper()
	if got := w.runScript(script); got.Code != want.Code || got.Out != want.Out || !strings.Contains(got.Err, want.Err) || (want.Err == "" && got.Err != "") {
		w.Errorf("%s\n got %+v\nwant %+v", script, got, want)
	}
}

func (w *world) findLastJob() *pb.Job {
	list, err := w.AdminClient.Jobs().ListJobs(w.Context(), &pb.ListJobsRequest{Limit: 1})
	w.Must(err)
	if len(list.Jobs) == 0 {
		return nil
	}
	return list.Jobs[0]
}

// expectOutcome waits for the latest job to finish with an outcome.
func (w *world) expectOutcome(want pb.OutcomeKind) *pb.Job {
	w.Helper()
	w.WaitUntil("the job to finish", func() bool { return w.findLastJob().Outcome != nil })
	job := w.findLastJob()
	if job.Outcome.Kind != want {
		w.Errorf("job %d has ended with %v, want %v", job.Id, job.Outcome, want)
	}
	return job
}

// startSleeper starts weir exec with a command that runs script and then sleeps. It returns once
// the script has run.
func (w *world) startSleeper(script string, flags ...string) (c *exec.Cmd, output *weirtest.Buffer) {
	c, output = w.command(w.Binary,
		slices.Concat([]string{"exec"}, flags,
			[]string{"--", "sh", "-c", script + "\necho up; sleep 600 & wait"})...), &weirtest.Buffer{}
	c.Stdout, c.Stderr = output, output
	w.Must(c.Start())
	w.Cleanup(func() { _ = c.Wait() })
	w.WaitUntil("the command to start", func() bool { return startLine.MatchString(output.String()) })
	return c, output
}

// startLine matches a whole line, because weir's own notices also contain "up".
var startLine = regexp.MustCompile(`(?m)^up\r?$`)

func awaitExitCode(c *exec.Cmd) int {
	_ = c.Wait() // the exit code is checked instead
	if status := c.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() && status.Signal() == syscall.SIGINT {
		return 128 + int(syscall.SIGINT) // the code that a shell would report
	}
	return c.ProcessState.ExitCode()
}
