//go:build linux && !quick

package windowstest

import (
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
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/proto/pb"
)

// programsVariable names the directory with weir, weir.exe and step.exe.
const programsVariable = "WEIR_WINDOWS_PROGRAMS"

// world is a cluster with the pools "win" and "linux".
type world struct {
	weirtest.Fixture
	programs string
}

func newWorld(t *testing.T) *world {
	w := &world{programs: os.Getenv(programsVariable)}
	if w.programs == "" {
		t.Skip("needs Wine: run make test-windows")
	}
	w.Fixture = weirtest.Start(t, local.Config{Dir: t.TempDir(), Binary: filepath.Join(w.programs, "weir"), Profile: "default"})
	w.RunAsAdmin("pool", "create", "win", "--worker-cap", "worker.cap")
	w.RunAsAdmin("pool", "create", "linux", "--worker-cap", "linux.cap")
	w.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	return w
}

// run runs a subtest. After a failure, it shows the workers' logs.
func (w *world) run(name string, test func(*world)) {
	w.TB.(*testing.T).Run(name, func(t *testing.T) {
		own := *w
		own.TB = t
		defer func() {
			logs, _ := filepath.Glob(w.Path("*.out"))
			for _, file := range append(logs, w.Path("service state/worker.log")) {
				if text, _ := os.ReadFile(file); t.Failed() {
					t.Logf("%s:\n%s", file, text[max(0, len(text)-2000):])
				}
			}
		}()
		test(&own)
	})
}

func (w *world) write(name, text string) {
	w.Helper()
	w.Must(errors.Join(os.MkdirAll(filepath.Dir(w.Path(name)), 0o700), os.WriteFile(w.Path(name), []byte(text), 0o600)))
}

// onWindows returns the path that a file has under Wine.
func onWindows(path string) string { return "Z:" + strings.ReplaceAll(path, "/", `\`) }

func (w *world) step() string { return onWindows(filepath.Join(w.programs, "step.exe")) }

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
	out, err := w.WeirCommand(w.AdminFile, args...).CombinedOutput()
	if err != nil {
		w.Fatalf("weir %q: %v\n%s", args, err, out)
	}
	return string(out)
}

// startWindows starts weir.exe. Its output goes to NAME.out: Wine's own processes would keep a pipe open.
func (w *world) startWindows(name string, args ...string) *exec.Cmd {
	w.Helper()
	out, err := os.Create(w.Path(name + ".out"))
	w.Must(err)
	defer out.Close()
	cmd := w.windowsCommand(args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = w.Dir, out, out
	w.Must(cmd.Start())
	return cmd
}

// windowsCommand returns a command that runs weir.exe.
func (w *world) windowsCommand(args ...string) *exec.Cmd {
	script, err := filepath.Abs("../../../.ci/windows/wine")
	w.Must(err)
	return exec.Command(script, append([]string{filepath.Join(w.programs, "weir.exe")}, args...)...)
}

func (w *world) linuxCommand(args ...string) *exec.Cmd {
	return w.WeirCommand("", args...)
}

// runWindows runs weir.exe, and returns its exit code and output.
func (w *world) runWindows(args ...string) (int, string) {
	w.Helper()
	cmd := w.startWindows("command", args...)
	defer time.AfterFunc(time.Minute, func() { cmd.Process.Kill() }).Stop()
	_ = cmd.Wait()
	out, err := os.ReadFile(w.Path("command.out"))
	w.Must(err)
	return cmd.ProcessState.ExitCode(), string(out)
}

// startLinuxWorker gives the pool "linux" a worker until the test ends.
func (w *world) startLinuxWorker(name string) {
	w.Helper()
	work, err := os.MkdirTemp("/tmp", "weir-work-") // a directory that the job user can access
	w.Must(err)
	w.Cleanup(func() { os.RemoveAll(work) })
	w.Must(os.Chmod(work, 0o755))
	worker := w.StartHostWorker(nil, name, w.Path("linux.cap"), "--work-dir", work+"/jobs")
	w.Cleanup(func() { worker.Kill() })
}

// findWorker returns a worker if it is connected.
func (w *world) findWorker(name string) *pb.Worker {
	view, _ := w.AdminClient.Admin().ShowWorker(w.Context(), &pb.ShowWorkerRequest{Pool: "win", Name: name})
	if !view.GetWorker().GetConnected() {
		return nil
	}
	return view.Worker
}

var jobID = regexp.MustCompile(`(?m)^\d+$`)

// submit submits a job without waiting for it, and returns its id.
func (w *world) submit(args ...string) string {
	w.Helper()
	return jobID.FindString(w.weir(append([]string{"submit", "--connect", w.Path("ci.cap"), "--pool", "win", "--detach"}, args...)...))
}

func (w *world) job(id string) *pb.Job {
	number, _ := strconv.ParseUint(id, 10, 64)
	reply, _ := w.AdminClient.Jobs().GetJob(w.Context(), &pb.GetJobRequest{Id: number})
	return reply
}

// await waits for a job to end as expected, and returns it and its log.
func (w *world) await(id string, want pb.OutcomeKind) (job *pb.Job, log string) {
	w.Helper()
	w.WaitUntil("job "+id+" ends", func() bool { job = w.job(id); return job.GetOutcome() != nil })
	w.Must(w.AdminClient.Tail(w.Context(), &pb.ReadLogRequest{Job: job.Id}, func(d *pb.LogData) error { log += string(d.Data); return nil }))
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
	file := onWindows(w.Path(gate))
	return len(findProcesses("wait", file)) + len(findProcesses("spawn", file))
}

// submitGated submits a job that starts an orphan process. Both run until the file gate exists. It
// returns once both are running.
func (w *world) submitGated(gate string, flags ...string) string {
	w.Helper()
	id := w.submit(append(flags, "--", w.step(), "spawn", onWindows(w.Path(gate)))...)
	w.WaitUntil("the job and its orphan run", func() bool { return w.countWaiting(gate) == 2 })
	return id
}

func (w *world) git(args ...string) string {
	w.Helper()
	return weirtest.RunGit(w.TB, w.Path("repo"), args...)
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
	w.Must(os.Mkdir(w.Path("repo"), 0o700))
	w.git("init", "-b", "main")
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	w.Must(err)
	var serving sync.WaitGroup
	w.Cleanup(func() { l.Close(); serving.Wait() })
	serving.Go(func() {
		for conn, err := l.AcceptTCP(); err == nil; conn, err = l.AcceptTCP() {
			socket, _ := conn.File()
			conn.Close()
			daemon := exec.CommandContext(w.Context(), "git", "daemon", "--inetd", "--log-destination=none", "--export-all", "--base-path="+w.Dir)
			daemon.Stdin, daemon.Stdout = socket, socket
			serving.Go(func() { daemon.Run(); socket.Close() })
		}
	})
	return "git://" + l.Addr().String() + "/repo"
}
