//go:build linux

package windowstest

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// programsVariable names the directory with weir, weir.exe and step.exe.
const programsVariable = "WEIR_WINDOWS_PROGRAMS"

// world is a cluster with the pools "win" and "linux".
type world struct {
	*testing.T
	programs, dir string
	cluster       *local.Cluster
	admin         *client.Client
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, programs: os.Getenv(programsVariable)}
	if w.programs == "" {
		t.Skip("needs Wine: run make test-windows")
	}
	w.dir = t.TempDir()
	var err error
	w.cluster, err = local.Start(t.Context(), local.Config{Dir: w.dir, Binary: filepath.Join(w.programs, "weir"), Profile: "default"})
	w.must(err)
	t.Cleanup(func() { w.cluster.Close() })
	w.admin, err = w.cluster.Client(w.cluster.Admin, client.Options{})
	w.must(err)
	t.Cleanup(func() { w.admin.Close() })
	w.weir("pool", "create", "win", "--worker-cap", w.path("worker.cap"))
	w.weir("pool", "create", "linux", "--worker-cap", w.path("linux.cap"))
	w.weir("client", "add", "ci", "--file", w.path("ci.cap"))
	return w
}

// run runs a subtest. After a failure, it shows the workers' logs.
func (w *world) run(name string, test func(*world)) {
	w.Run(name, func(t *testing.T) {
		own := *w
		own.T = t
		defer func() {
			logs, _ := filepath.Glob(w.path("*.out"))
			for _, file := range append(logs, w.path("service state/worker.log")) {
				if text, _ := os.ReadFile(file); t.Failed() {
					t.Logf("%s:\n%s", file, text[max(0, len(text)-2000):])
				}
			}
		}()
		test(&own)
	})
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

func (w *world) write(name, text string) {
	w.Helper()
	w.must(errors.Join(os.MkdirAll(filepath.Dir(w.path(name)), 0o700), os.WriteFile(w.path(name), []byte(text), 0o600)))
}

// onWindows returns the path that a file has under Wine.
func onWindows(path string) string { return "Z:" + strings.ReplaceAll(path, "/", `\`) }

func (w *world) step() string { return onWindows(filepath.Join(w.programs, "step.exe")) }

func (w *world) waitUntil(what string, isTrue func() bool) {
	w.Helper()
	testenv.WaitUntil(w, what, isTrue)
}

func (w *world) checkContains(text string, parts ...string) {
	w.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(text), " "), part) {
			w.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// weir runs a command of the Linux program as an admin, and returns its output.
func (w *world) weir(args ...string) string {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(w.programs, "weir"), args...)
	cmd.Env = append(os.Environ(), "WEIR_CAPABILITY="+w.cluster.Admin.Reveal())
	out, err := cmd.CombinedOutput()
	if err != nil {
		w.Fatalf("weir %q: %v\n%s", args, err, out)
	}
	return string(out)
}

// startWindows starts weir.exe. Its output goes to NAME.out: Wine's own processes would keep a pipe open.
func (w *world) startWindows(name string, args ...string) *exec.Cmd {
	w.Helper()
	out, err := os.Create(w.path(name + ".out"))
	w.must(err)
	defer out.Close()
	cmd := w.windowsCommand(args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = w.dir, out, out
	w.must(cmd.Start())
	return cmd
}

// windowsCommand returns a command that runs weir.exe.
func (w *world) windowsCommand(args ...string) *exec.Cmd {
	script, err := filepath.Abs("../../../.ci/windows/wine")
	w.must(err)
	return exec.Command(script, append([]string{filepath.Join(w.programs, "weir.exe")}, args...)...)
}

func (w *world) linuxCommand(args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(w.programs, "weir"), args...)
	cmd.Env = append(os.Environ(), "XDG_CACHE_HOME="+w.path("cache"))
	return cmd
}

// runWindows runs weir.exe, and returns its exit code and output.
func (w *world) runWindows(args ...string) (int, string) {
	w.Helper()
	cmd := w.startWindows("command", args...)
	defer time.AfterFunc(time.Minute, func() { cmd.Process.Kill() }).Stop()
	_ = cmd.Wait()
	out, err := os.ReadFile(w.path("command.out"))
	w.must(err)
	return cmd.ProcessState.ExitCode(), string(out)
}

// startLinuxWorker gives the pool "linux" a worker until the test ends.
func (w *world) startLinuxWorker(name string) {
	w.Helper()
	work, err := os.MkdirTemp("/tmp", "weir-work-") // where the job user can go
	w.must(err)
	w.Cleanup(func() { os.RemoveAll(work) })
	w.must(os.Chmod(work, 0o755))
	worker, err := w.cluster.StartWorker(name, w.path("linux.cap"), "--allow-command", "--job-user", "nobody", "--work-dir", work+"/jobs")
	w.must(err)
	w.Cleanup(func() { worker.Kill() })
}

// findWorker returns a worker if it is connected.
func (w *world) findWorker(name string) *pb.Worker {
	view, _ := w.admin.Admin().ShowWorker(w.Context(), &pb.ShowWorkerRequest{Pool: "win", Name: name})
	if !view.GetWorker().GetConnected() {
		return nil
	}
	return view.Worker
}

var jobID = regexp.MustCompile(`(?m)^\d+$`)

// submit submits a job without waiting for it, and returns its id.
func (w *world) submit(args ...string) string {
	w.Helper()
	return jobID.FindString(w.weir(append([]string{"submit", "--connect", w.path("ci.cap"), "--pool", "win", "--detach"}, args...)...))
}

func (w *world) job(id string) *pb.Job {
	number, _ := strconv.ParseUint(id, 10, 64)
	reply, _ := w.admin.Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: number})
	return reply
}

// await waits for a job to end as expected, and returns it and its log.
func (w *world) await(id string, want pb.OutcomeKind) (job *pb.Job, log string) {
	w.Helper()
	w.waitUntil("job "+id+" ends", func() bool { job = w.job(id); return job.GetOutcome() != nil })
	w.must(w.admin.Tail(w.Context(), &pb.ReadLogRequest{Job: job.Id}, func(d *pb.LogData) error { log += string(d.Data); return nil }))
	if job.Outcome.Kind != want {
		w.Fatalf("job %s: %v\n%s", id, job.Attempts, log)
	}
	return job, log
}

// findProcesses returns the processes with exactly these arguments.
func findProcesses(args ...string) (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		line, _ := os.ReadFile(file)
		if slices.Equal(strings.Split(strings.TrimRight(string(line), "\x00 "), "\x00")[1:], args) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// countWaiting counts the processes of step.exe that wait for a file.
func (w *world) countWaiting(gate string) int {
	file := onWindows(w.path(gate))
	return len(findProcesses("wait", file)) + len(findProcesses("spawn", file))
}

// submitGated submits a job that runs, with an orphan, until a file exists. It returns once both run.
func (w *world) submitGated(gate string, flags ...string) string {
	w.Helper()
	id := w.submit(append(flags, "--", w.step(), "spawn", onWindows(w.path(gate)))...)
	w.waitUntil("the job and its orphan run", func() bool { return w.countWaiting(gate) == 2 })
	return id
}

func (w *world) git(args ...string) string {
	w.Helper()
	cmd := exec.Command("git", append([]string{"-c", "user.name=t", "-c", "user.email=t@localhost"}, args...)...)
	cmd.Dir, cmd.Env = w.path("repo"), append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null")
	out, err := cmd.CombinedOutput()
	if err != nil {
		w.Fatalf("git %q: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// commit commits one file, and returns the commit.
func (w *world) commit(name, text string) string {
	w.write("repo/"+name, text)
	w.git("add", ".")
	w.git("commit", "-m", name)
	return w.git("rev-parse", "HEAD")
}

// serveRepository makes a repository and returns its address.
func (w *world) serveRepository() string {
	w.must(os.Mkdir(w.path("repo"), 0o700))
	w.git("init", "-b", "main")
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	w.must(err)
	var serving sync.WaitGroup
	w.Cleanup(func() { l.Close(); serving.Wait() })
	serving.Go(func() {
		for conn, err := l.AcceptTCP(); err == nil; conn, err = l.AcceptTCP() {
			socket, _ := conn.File()
			conn.Close()
			daemon := exec.CommandContext(w.Context(), "git", "daemon", "--inetd", "--log-destination=none", "--export-all", "--base-path="+w.dir)
			daemon.Stdin, daemon.Stdout = socket, socket
			serving.Go(func() { daemon.Run(); socket.Close() })
		}
	})
	return "git://" + l.Addr().String() + "/repo"
}
