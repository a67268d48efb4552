//go:build linux

package processtest

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// TestWorkers tests worker failures and their effect on jobs, on one cluster.
func TestWorkers(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	// The default profile has longer timeouts, which avoids elections on a busy machine.
	w := start(t, local.Config{})
	w.createClient("tests")
	t.Run("stopped", func(t *testing.T) { testStoppedWorker(w.forSubtest(t)) })
	t.Run("restarted", func(t *testing.T) { testRestartedWorker(w.forSubtest(t)) })
	t.Run("drained", func(t *testing.T) { testDrainedWorker(w.forSubtest(t)) })
	t.Run("cloned", func(t *testing.T) { testClonedWorker(w.forSubtest(t)) })
	t.Run("displaced", func(t *testing.T) { testDisplacedWorker(w.forSubtest(t)) })
	t.Run("cancelled", func(t *testing.T) { testCancelledWithDeadWorker(w.forSubtest(t)) })
	t.Run("cancelled together", func(t *testing.T) { testCancelledTogether(w.forSubtest(t)) })
	t.Run("dead", func(t *testing.T) { testAllWorkersDead(w.forSubtest(t)) })
	t.Run("labels", func(t *testing.T) { testDetectedLabels(w.forSubtest(t)) })
}

// A worker detects its machine's labels automatically, and reports only true ones.
func testDetectedLabels(w *world) {
	ci := w.createClient("labels")
	w.worker("labels", "plain", w.createPool("labels", &pb.PoolConfig{}), 1)
	w.ok(ci, "submit", "--pool", "labels", "--wait-limit", "1m", "--label", "os=linux", "--label", "arch="+runtime.GOARCH, "--", "true")
	shown := w.ok(w.AdminFile, "worker", "show", "labels", "plain")
	if !regexp.MustCompile(`labels .* kernel=\d+\.\d+`).MatchString(shown) {
		w.t.Errorf("no kernel in\n%s", shown)
	}
	asRoot := w.weir(ci, "submit", "--pool", "labels", "--", "unshare", "--user", "--map-root-user", "true")
	if says := strings.Contains(shown, "userns=yes"); says != (asRoot.Code == 0) {
		w.t.Errorf("the worker says userns=yes: %v, and a job there ends with code %d: %s", says, asRoot.Code, asRoot.Out)
	}
}

// gatedJob submits a job whose attempt n runs until the test creates the file NAME-n. The attempt
// then appends its number to the file NAME-ended.
func (w *world) gatedJob(pool, name string) uint64 {
	w.t.Helper()
	at := filepath.Join(w.shared, name)
	script := fmt.Sprintf(`: %[1]s; while ! [ -e %[1]s-$WEIR_ATTEMPT ]; do sleep 0.05; done; echo $WEIR_ATTEMPT >>%[1]s-ended`, at)
	r, err := w.AdminClient.Submit(w.ctx, func() *pb.SubmitRequest {
		req := submit(pool, "sh", "-c", script)
		req.Client = "tests"
		return req
	}())
	w.Must(err)
	return r.Job
}

// endedAttempts returns the attempts of a gatedJob that ran to the end.
func (w *world) endedAttempts(name string) string {
	text, _ := os.ReadFile(filepath.Join(w.shared, name+"-ended"))
	return strings.Join(strings.Fields(string(text)), " ")
}

// isJobAlive reports whether a gatedJob's processes exist.
func (w *world) isJobAlive(name string) bool {
	return len(findProcesses(filepath.Join(w.shared, name)+";")) > 0
}

// isAttemptAlive reports whether the given attempt of a gatedJob has a process. Counting processes
// would not work, because a shell that forks appears twice for a moment.
func (w *world) isAttemptAlive(name string, attempt int) bool {
	return slices.ContainsFunc(findProcesses(filepath.Join(w.shared, name)+";"), func(pid int) bool {
		env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid)) // the process may have ended
		return strings.Contains(string(env), fmt.Sprintf("WEIR_ATTEMPT=%d\x00", attempt))
	})
}

// A worker stops answering with its connections open. Its jobs move elsewhere after the lease TTL. When it
// resumes, the old build is killed before it can finish, and the result of a build that finished in the
// meantime is rejected.
func testStoppedWorker(w *world) {
	capFile := w.createPool("stopped", &pb.PoolConfig{BackoffMs: 50, LeaseTtlMs: 4500})
	first := w.worker("stopped", "first", capFile, 2)
	killed, finished := w.gatedJob("stopped", "killed"), w.gatedJob("stopped", "finished")
	w.WaitUntil("both builds", func() bool { return w.isJobAlive("killed") && w.isJobAlive("finished") })
	second := w.worker("stopped", "second", capFile, 2)

	stopped := time.Now()
	w.Must(first.Signal(syscall.SIGSTOP))
	defer func() { _ = first.Signal(syscall.SIGCONT) }()
	w.touch("finished-1")
	w.WaitUntil("the first build to end under the stopped worker", func() bool { return w.endedAttempts("finished") == "1" })
	a := w.awaitAttempt(killed, 2)
	w.t.Logf("the job ran elsewhere %v after SIGSTOP (time to live 4.5s)", time.Since(stopped).Round(time.Millisecond))
	if a.Worker != "second" {
		w.t.Errorf("attempt 2 runs on %s", a.Worker)
	}
	w.awaitAttempt(finished, 2)
	w.WaitUntil("the second builds", func() bool {
		return w.isAttemptAlive("killed", 1) && w.isAttemptAlive("killed", 2) && w.isAttemptAlive("finished", 2)
	})

	w.Must(first.Signal(syscall.SIGCONT))
	took := w.WaitUntil("the old build to die", func() bool { return !w.isAttemptAlive("killed", 1) })
	w.t.Logf("the old build died %v after SIGCONT", took.Round(time.Millisecond))
	w.WaitUntil("the worker to be back", func() bool { return w.workerState("stopped", "first") == "ready" })
	w.touch("killed-1") // no effect: the first attempt has been killed
	for _, id := range []uint64{killed, finished} {
		if j := w.job(id); j.State != pb.JobState_JOB_STATE_RUNNING || len(j.Attempts) != 2 {
			w.t.Errorf("job %d after the worker came back: %v", id, j)
		}
	}
	w.touch("killed-2")
	w.touch("finished-2")
	for name, id := range map[string]uint64{"killed": killed, "finished": finished} {
		j := w.waitForJob(id)
		if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 2 ||
			j.Attempts[0].Outcome.Kind != pb.OutcomeKind_OUTCOME_WORKER_LOST {
			w.t.Errorf("%s: %v", name, j)
		}
	}
	if got := w.endedAttempts("killed"); got != "2" {
		w.t.Errorf("attempts %s came to their end", got)
	}
	w.Must(first.Stop())
	w.Must(second.Stop())
}

// escapingScript starts processes that try to outlive their build, by leaving its session or
// ignoring signals.
const escapingScript = `
setsid sh -c ': %[1]s; sleep 1000 & sleep 1000' &
( ( trap '' HUP TERM INT; sh -c ': %[1]s; sleep 1000' & ) & )
sh -c ': %[1]s; sleep 1000'
`

// A worker dies and is restarted: its running attempts end at once, its finished results are delivered, and
// no process of a job is left.
func testRestartedWorker(w *world) {
	// The TTL is very long, so only the worker's own report can end attempts.
	capFile := w.createPool("restarted", &pb.PoolConfig{BackoffMs: 50, LeaseTtlMs: 120_000})
	metrics := freePort(w)
	flags := []string{"--metrics-listen", metrics}
	p := w.worker("restarted", "w", capFile, 2, flags...)
	done := w.gatedJob("restarted", "done")
	w.WaitUntil("the first build", func() bool { return w.isJobAlive("done") })
	name := filepath.Join(w.shared, "unruly")
	req := submit("restarted", "sh", "-c", fmt.Sprintf(`[ $WEIR_ATTEMPT = 1 ] || exit 0`+escapingScript, name))
	req.Client = "tests"
	r, err := w.AdminClient.Submit(w.ctx, req)
	w.Must(err)
	w.WaitUntil("the unruly build's three shells", func() bool { return len(findProcesses("sh\x00-c\x00: "+name)) == 3 })

	// While no node answers, one build ends; its result stays with the worker.
	for _, n := range w.Nodes {
		w.Must(n.Process.Signal(syscall.SIGSTOP))
	}
	w.touch("done-1")
	w.WaitUntil("a result that is stored", func() bool { return readWorkerMetric(w, metrics, "weir_worker_results_waiting") == "1" })
	p.Kill()
	took := w.WaitUntil("no process to be left", func() bool { return len(findProcesses(name)) == 0 })
	w.t.Logf("the last process of the job was gone %v after its worker", took.Round(time.Millisecond))
	// Resume the nodes only now, so that the job could not restart during the checks above.
	w.ResumeNodes()

	restarted := time.Now()
	p = w.worker("restarted", "w", capFile, 2, flags...)
	j := w.waitForJob(r.Job)
	w.t.Logf("the given-up job had run again %v after the restart", time.Since(restarted).Round(time.Millisecond))
	if len(j.Attempts) != 2 || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED ||
		j.Attempts[0].Outcome.Kind != pb.OutcomeKind_OUTCOME_WORKER_RESTARTED {
		w.t.Errorf("the interrupted job: %v", j)
	}
	if shown := w.ok(w.AdminFile, "job", "show", fmt.Sprint(r.Job)); !strings.Contains(shown, "worker restarted") {
		w.t.Errorf("job show: %s", shown)
	}
	if j := w.waitForJob(done); len(j.Attempts) != 1 || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		w.t.Errorf("the job with the stored result: %v", j)
	}
	if got := w.endedAttempts("done"); got != "1" {
		w.t.Errorf("the job with the stored result ran in attempts %s", got)
	}
	for _, id := range []uint64{r.Job, done} {
		if text, err := w.readLog(w.AdminClient, id, 1); err != nil || !strings.HasPrefix(text, "Building on w\n") {
			w.t.Errorf("log of job %d: %q, %v", id, text, err)
		}
	}
	w.Must(p.Stop())
}

// freePort returns an address that no outgoing connection will take in the meantime.
func freePort(w *world) string {
	w.t.Helper()
	address, err := freeport.Find("127.0.0.1")
	w.Must(err)
	return address
}

// readWorkerMetric returns the value of one metric from the worker's metrics page at the address
// at.
func readWorkerMetric(w *world, at, name string) string {
	w.t.Helper()
	r, err := http.Get("http://" + at + "/metrics")
	w.Must(err)
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	w.Must(err)
	found := regexp.MustCompile(`(?m)^` + name + ` (.*)$`).FindSubmatch(body)
	if found == nil {
		w.t.Fatalf("no metric %s at %s", name, at)
	}
	return string(found[1])
}

// SIGTERM drains a worker. A second SIGTERM kills its jobs, which then run elsewhere. SIGUSR2 also
// drains, but does not count as the first SIGTERM.
func testDrainedWorker(w *world) {
	capFile := w.createPool("drained", &pb.PoolConfig{BackoffMs: 50, LeaseTtlMs: 120_000})
	first := w.worker("drained", "first", capFile, 2)
	running := w.gatedJob("drained", "running")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("running") })
	w.Must(first.Signal(syscall.SIGUSR2))
	w.WaitUntil("the worker to drain", func() bool { return w.workerState("drained", "first") == "draining" })
	w.Must(first.Signal(syscall.SIGUSR2))
	later := w.gatedJob("drained", "later")
	w.waitForExplanation(later, "drain")
	asked := time.Now()
	w.WaitUntil("another signal to be one more", func() bool { return time.Since(asked) > 600*time.Millisecond })
	w.Must(first.Signal(syscall.SIGTERM))
	w.touch("running-1")
	if code := w.waitForExit(first); code != 0 {
		w.t.Errorf("the drained worker ended with exit code %d", code)
	}
	if j := w.waitForJob(running); j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 1 {
		w.t.Errorf("the job that ran while its worker drained: %v", j)
	}
	if j := w.job(later); j.State != pb.JobState_JOB_STATE_QUEUED || len(j.Attempts) != 0 {
		w.t.Errorf("the job that came while the worker drained: %v", j)
	}

	second := w.worker("drained", "second", capFile, 2)
	w.WaitUntil("the build", func() bool { return w.isJobAlive("later") })
	w.Must(second.Signal(syscall.SIGTERM))
	w.WaitUntil("the worker to drain", func() bool { return w.workerState("drained", "second") == "draining" })
	drains := time.Now()
	w.WaitUntil("another signal to be a second one", func() bool { return time.Since(drains) > 600*time.Millisecond })
	w.Must(second.Signal(syscall.SIGTERM))
	if code := w.waitForExit(second); code != 0 {
		w.t.Errorf("the worker that was told twice ended with exit code %d", code)
	}
	if w.isJobAlive("later") {
		w.t.Error("the build outlives its worker")
	}
	third := w.worker("drained", "third", capFile, 2)
	w.awaitAttempt(later, 2)
	w.touch("later-2")
	j := w.waitForJob(later)
	if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 2 || j.Attempts[1].Worker != "third" ||
		j.Attempts[0].Outcome.Kind != pb.OutcomeKind_OUTCOME_WORKER_ERROR || j.Attempts[0].Outcome.Message != "worker was shut down" {
		w.t.Errorf("the job that was killed: %v", j)
	}
	w.Must(third.Stop())
}

// A worker is silent until another machine takes its name. When it resumes it is refused, and its old build
// is still killed.
func testDisplacedWorker(w *world) {
	const pool = "displaced"
	capFile := w.createPool(pool, &pb.PoolConfig{BackoffMs: 50, LeaseTtlMs: 4500})
	first := w.worker(pool, "seat", capFile, 1)
	id := w.gatedJob(pool, "moved")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("moved") })
	w.Must(first.Signal(syscall.SIGSTOP))
	defer func() { _ = first.Signal(syscall.SIGCONT) }()
	second := w.startWorker(nil, pool, "taker", capFile, 1, "--name", "seat")
	w.awaitAttempt(id, 2)
	w.WaitUntil("both builds", func() bool { return w.isAttemptAlive("moved", 1) && w.isAttemptAlive("moved", 2) })
	w.Must(first.Signal(syscall.SIGCONT))
	took := w.WaitUntil("the old build to die", func() bool { return !w.isAttemptAlive("moved", 1) })
	w.t.Logf("the old build died %v after SIGCONT", took.Round(time.Millisecond))
	w.touch("moved-1") // no effect: the first attempt has been killed
	w.touch("moved-2")
	if j := w.waitForJob(id); j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 2 || w.endedAttempts("moved") != "2" {
		w.t.Errorf("attempts %s came to their end: %v", w.endedAttempts("moved"), j)
	}
	first.Kill()
	w.Must(second.Stop())
}

// While a worker is connected, the cluster refuses a second worker that uses a copy of its state
// directory. It also refuses an unrelated worker with the same name, until an operator forgets the
// original.
func testClonedWorker(w *world) {
	const pool = "cloned"
	capFile := w.createPool(pool, &pb.PoolConfig{LeaseTtlMs: 120_000})
	first := w.worker(pool, "twin", capFile, 1)
	running := w.gatedJob(pool, "kept")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("kept") })

	// The two impostors have their own directories, but both use the worker name "twin".
	clone := w.WorkerDir("clone")
	w.Must(os.Mkdir(clone, 0o755))
	w.Must(exec.Command("cp", "-a", filepath.Join(w.WorkerDir("twin"), "state"), clone).Run())
	impostors := map[string]*local.Process{}
	says := map[string]string{
		"clone":    "is already running",
		"stranger": "is connected with another instance key",
	}
	for name, what := range says {
		impostors[name] = w.startWorker(nil, pool, name, capFile, 1, "--name", "twin")
		w.WaitUntil(name+" to be refused", func() bool {
			text, _ := os.ReadFile(impostors[name].Log)
			return strings.Contains(string(text), what)
		})
	}
	w.WaitUntil("the original to be ready", func() bool { return w.workerState(pool, "twin") == "ready" })
	if len(w.job(running).Attempts) != 1 || !w.isJobAlive("kept") {
		w.t.Errorf("the original worker was disturbed: it is %s", w.workerState(pool, "twin"))
	}
	impostors["clone"].Kill()
	w.touch("kept-1")
	if j := w.waitForJob(running); len(j.Attempts) != 1 || j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		w.t.Errorf("the original's job: %v", j)
	}

	// After the original worker has stopped, its name stays bound to its instance key for one lease
	// TTL.
	w.Must(first.Stop())
	hint := regexp.MustCompile(`or at once with: weir (worker forget [^"\n]*)`)
	var remedy []string
	w.WaitUntil("the stranger to hear what can be done", func() bool {
		text, _ := os.ReadFile(impostors["stranger"].Log)
		if found := hint.FindSubmatch(text); found != nil {
			remedy = strings.Fields(string(found[1]))
		}
		return remedy != nil
	})
	w.ok(w.AdminFile, remedy...)
	took := w.WaitUntil("the stranger to be let in", func() bool { return w.workerState(pool, "twin") == "ready" })
	w.t.Logf("the name was free %v after `weir %s`", took.Round(time.Millisecond), strings.Join(remedy, " "))
	w.Must(impostors["stranger"].Stop())
}

// All workers fail at once: one is dead and one is frozen. The leader first assumes that its own
// network is at fault, so it transfers leadership and the workers get one more TTL. Then the leases
// expire, and the jobs run again when workers return.
func testAllWorkersDead(w *world) {
	capFile := w.createPool("dead", &pb.PoolConfig{BackoffMs: 50, LeaseTtlMs: 4500})
	var workers []*local.Process
	for _, name := range []string{"d1", "d2"} {
		workers = append(workers, w.worker("dead", name, capFile, 2))
	}
	var jobs []uint64
	for i := range 4 {
		jobs = append(jobs, w.gatedJob("dead", fmt.Sprintf("job-%d-", i)))
	}
	for i := range jobs {
		w.WaitUntil("all builds", func() bool { return w.isJobAlive(fmt.Sprintf("job-%d-", i)) })
	}
	before, _ := w.FindLeader()
	term := w.term(before)
	killed := time.Now()
	workers[0].Kill()
	w.Must(workers[1].Signal(syscall.SIGSTOP))
	defer func() { _ = workers[1].Signal(syscall.SIGCONT) }()
	w.WaitUntil("the leader to try a transfer", func() bool {
		// Search all nodes' logs: on a busy machine the leader may have changed earlier for other
		// reasons.
		return slices.ContainsFunc(w.Nodes, func(n *local.Node) bool { return strings.Contains(nodeLog(n), "many workers fell silent at once") })
	})
	w.t.Logf("the leader suspected itself %v after the workers' death", time.Since(killed).Round(time.Millisecond))
	w.WaitUntil("another leader", func() bool {
		n, _ := w.FindLeader()
		// A second election may have made the old leader lead again.
		return n != before || w.term(n) > term+1
	})
	w.WaitUntil("the leases to expire", func() bool { return w.job(jobs[0]).Attempts[0].Outcome != nil })
	w.t.Logf("the leases were over %v after the workers' death (time to live 4.5s)", time.Since(killed).Round(time.Millisecond))
	// The leases must last two TTLs, less a margin for the time since the last heartbeat and for
	// clock error.
	for _, id := range jobs {
		w.WaitUntil("the lease to expire", func() bool { return w.job(id).Attempts[0].Outcome != nil })
		if held := time.UnixMilli(w.job(id).Attempts[0].EndedMs).Sub(killed); held < 6500*time.Millisecond {
			w.t.Errorf("job %d was given up %v after the workers' death: the leader waited no second time to live", id, held)
		}
	}
	w.worker("dead", "d3", capFile, 4)
	for i, id := range jobs {
		w.touch(fmt.Sprintf("job-%d--2", i))
		j := w.waitForJob(id)
		if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 2 ||
			j.Attempts[0].Outcome.Kind != pb.OutcomeKind_OUTCOME_WORKER_LOST || j.Attempts[1].Worker != "d3" {
			w.t.Errorf("job %d: %v", id, j)
		}
	}
}
