//go:build linux

package streamtest

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

var program = flag.String("weir", "", "`path` of the program to test (default: build it)")

func TestMain(m *testing.M) {
	flag.Parse()
	if *program != "" || testenv.IsPackageShrunk() {
		os.Exit(m.Run())
	}
	dir, remove, err := local.MakeDir("weir-streamtest-program-")
	if err == nil {
		*program = filepath.Join(dir, "weir")
		build := exec.Command("go", "build", "-ldflags=-s -w", "-o", *program, "github.com/weirbuild/weir/cli/weir")
		build.Stderr = os.Stderr
		err = build.Run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "build weir:", err)
		os.Exit(1)
	}
	code := m.Run()
	_ = remove()
	os.Exit(code)
}

// world is a cluster with the pool p, and the client me with a working tree.
type world struct {
	testing.TB
	cluster *local.Cluster
	admin   *client.Client
	workers map[string]*local.Process
	tree    string
	shared  string // a directory that jobs may write to
	user    string // the file of the capability that commands use
}

func startWorld(t testing.TB, nodes, slots int) *world {
	return startWorldWithLease(t, nodes, slots, time.Minute) // with a short one, a busy machine would lose its worker
}

func startWorldWithLease(t testing.TB, nodes, slots int, lease time.Duration) *world {
	testenv.Slow(t, "runs a cluster as processes")
	dir, remove, err := local.MakeDir("weir-streamtest-")
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, remove()) })
	w := &world{TB: t, workers: map[string]*local.Process{}, tree: dir + "/tree", shared: dir + "/shared", user: dir + "/me.cap"}
	w.cluster, err = local.Start(t.Context(), local.Config{Dir: dir, Binary: *program, Nodes: nodes})
	w.must(err)
	t.Cleanup(func() { w.must(w.cluster.Close()) })
	w.admin = w.dial(dir + "/admin.cap")
	w.must(errors.Join(os.MkdirAll(w.tree+"/sub", 0o755), os.WriteFile(w.tree+"/sub/file", []byte("text\n"), 0o644), os.Mkdir(w.shared, 0o777), os.Chmod(w.shared, 0o777)))
	w.must(exec.Command("git", "init", "-q", w.tree).Run())
	w.runAsAdmin("pool", "create", "p", "--backoff", "10ms", "--lease-ttl", lease.String(), "--worker-cap", dir+"/worker.cap")
	w.runAsAdmin("client", "add", "me", "--file", w.user)
	w.startWorker("w1", slots)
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
	list, err := w.admin.Jobs().ListJobs(w.Context(), &pb.ListJobsRequest{})
	w.must(err)
	for _, job := range list.Jobs {
		if job.Outcome == nil {
			w.cancelJob(job)
		}
	}
}

// cancelJob waits until the job has finished. It also works when the test is over.
func (w *world) cancelJob(job *pb.Job) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	_, err := w.admin.Jobs().Cancel(ctx, &pb.CancelRequest{Id: job.Id})
	w.must(errors.Join(err, w.admin.Watch(ctx, &pb.WatchRequest{Id: job.Id}, func(*pb.JobEvent) error { return nil })))
}

func (w *world) must(err error) {
	w.Helper()
	testenv.Must(w.TB, err)
}

func (w *world) waitUntil(what string, isTrue func() bool) {
	w.Helper()
	testenv.WaitUntil(w.TB, what, isTrue)
}

func (w *world) dial(file string) *client.Client {
	c, err := capability.Load(file)
	w.must(err)
	cl, err := client.New(c, client.Options{RetryFor: time.Minute})
	w.must(err)
	w.Cleanup(func() { cl.Close() })
	return cl
}

func (w *world) startWorker(name string, slots int, more ...string) {
	flags := append([]string{"--pool", "p", "--slots", fmt.Sprint(slots), "--allow-command", "--health-check", "0"}, more...)
	if os.Geteuid() == 0 {
		flags = append(flags, "--job-user", "nobody")
	}
	p, err := w.cluster.StartWorker(name, w.cluster.Dir+"/worker.cap", flags...)
	w.must(err)
	w.workers[name] = p
	w.waitUntil("worker "+name, func() bool {
		list, _ := w.admin.Admin().ListWorkers(w.Context(), &pb.ListWorkersRequest{})
		return slices.ContainsFunc(list.GetWorkers(), func(k *pb.Worker) bool { return k.Name == name && k.State == "ready" })
	})
}

// killLeader kills the leader, and returns the function that starts it again.
func (w *world) killLeader() (restart func()) {
	n, err := w.cluster.Leader(w.Context(), w.admin)
	w.must(err)
	n.Process.Kill()
	return func() {
		w.must(w.cluster.StartNode(slices.Index(w.cluster.Nodes, n)))
		w.waitUntil("all nodes to be ready", func() bool {
			return !slices.ContainsFunc(w.admin.Survey(w.Context()), func(r client.NodeReport) bool { return !r.Status.GetReady() })
		})
	}
}

// command returns a program that runs in the working tree, and finds weir and the cluster.
func (w *world) command(name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(w.Context(), 10*time.Minute)
	w.Cleanup(cancel)
	c := exec.CommandContext(ctx, name, args...)
	home := w.cluster.Dir + "/home"
	c.Dir, c.Env = w.tree, []string{
		"PATH=" + filepath.Dir(*program) + ":" + os.Getenv("PATH"), "HOME=" + home, "TERM=xterm", "WEIR_POOL=p", "WEIR_CAPABILITY=" + w.user, "SHARED=" + w.shared,
	}
	return c
}

// result is what a command has printed, and its exit code.
type result struct {
	out, err string
	code     int
}

func (w *world) run(c *exec.Cmd) result {
	w.Helper()
	var out, errs bytes.Buffer
	c.Stdout, c.Stderr = &out, &errs
	if err := c.Run(); c.ProcessState == nil {
		w.Fatal(err)
	}
	return result{out.String(), errs.String(), c.ProcessState.ExitCode()}
}

func (w *world) runScript(script string) result { return w.run(w.command("bash", "-c", script)) }

// expect runs a script, which must exit with a code and print exactly out. Its errors must contain err, or be empty with it.
func (w *world) expect(script string, want result) {
	w.Helper()
	if got := w.runScript(script); got.code != want.code || got.out != want.out || !strings.Contains(got.err, want.err) || (want.err == "" && got.err != "") {
		w.Errorf("%s\n got %+v\nwant %+v", script, got, want)
	}
}

func (w *world) runAsAdmin(args ...string) string {
	w.Helper()
	r := w.run(w.command(*program, append(args, "--connect", w.cluster.Dir+"/admin.cap")...))
	if r.code != 0 {
		w.Fatalf("weir %v: %+v", args, r)
	}
	return r.out
}

func (w *world) findLastJob() *pb.Job {
	list, err := w.admin.Jobs().ListJobs(w.Context(), &pb.ListJobsRequest{Limit: 1})
	w.must(err)
	if len(list.Jobs) == 0 {
		return nil
	}
	return list.Jobs[0]
}

// expectOutcome waits for the latest job to finish with an outcome.
func (w *world) expectOutcome(want pb.OutcomeKind) *pb.Job {
	w.Helper()
	w.waitUntil("the job to finish", func() bool { return w.findLastJob().Outcome != nil })
	job := w.findLastJob()
	if job.Outcome.Kind != want {
		w.Errorf("job %d has ended with %v, want %v", job.Id, job.Outcome, want)
	}
	return job
}

// sharedText is output that a test reads while it grows.
type sharedText struct {
	mu   sync.Mutex
	text []byte
}

func (s *sharedText) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text = append(s.text, p...)
	return len(p), nil
}

func (s *sharedText) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return string(s.text)
}

// startSleeper starts weir exec with a script, and waits until that has printed a line.
func (w *world) startSleeper(script string, flags ...string) (c *exec.Cmd, output *sharedText) {
	c, output = w.command(*program, slices.Concat([]string{"exec"}, flags, []string{"--", "sh", "-c", script + "\necho up; sleep 600 & wait"})...), &sharedText{}
	c.Stdout, c.Stderr = output, output
	w.must(c.Start())
	w.Cleanup(func() { _ = c.Wait() })
	w.waitUntil("the command to start", func() bool { return strings.Contains(output.String(), "up") })
	return c, output
}

func awaitExitCode(c *exec.Cmd) int {
	_ = c.Wait() // the code says it
	if status := c.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() && status.Signal() == syscall.SIGINT {
		return 128 + int(syscall.SIGINT) // as a shell shows it
	}
	return c.ProcessState.ExitCode()
}
