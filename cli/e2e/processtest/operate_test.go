//go:build linux

package processtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// TestOperatorCommands tests the operators' commands for workers and pools, on one cluster.
func TestOperatorCommands(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	// The default profile has longer timeouts, which avoids elections on a busy machine.
	w := start(t, local.Config{})
	w.createClient("tests")
	t.Run("drain", func(t *testing.T) { testDrainCommand(w.forSubtest(t)) })
	t.Run("pool-pause", func(t *testing.T) { testPoolPause(w.forSubtest(t)) })
	t.Run("pool-name", func(t *testing.T) { testReusedPoolName(w.forSubtest(t)) })
	t.Run("rerun", func(t *testing.T) { testRerun(w.forSubtest(t)) })
	t.Run("rules", func(t *testing.T) { testRules(w.forSubtest(t)) })
	t.Run("evict-deployment", func(t *testing.T) { testEvictDeployment(w.forSubtest(t)) })
	t.Run("evict-artifacts", func(t *testing.T) { testEvictDeploymentWithArtifacts(w.forSubtest(t)) })
	t.Run("evict", func(t *testing.T) { testEvict(w.forSubtest(t)) })
	t.Run("support", func(t *testing.T) { testSupport(w.forSubtest(t)) })
	t.Run("update", func(t *testing.T) { testUpdate(w.forSubtest(t)) })
}

// testDrainCommand: weir worker drain waits for running jobs, even if the leader dies. The worker stays
// paused after a restart, until it is unpaused.
func testDrainCommand(w *world) {
	capFile := w.createPool("drain", &pb.PoolConfig{BackoffMs: 50})
	worker := w.worker("drain", "w1", capFile, 2)
	runs := w.gatedJob("drain", "runs")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("runs") })
	drain := w.startWeir(w.AdminFile, "worker", "drain", "drain", "w1", "--reason", "new disk")
	w.WaitUntil("the pause", func() bool { return drain.err.Contains("1 job is still running on 1 worker: w1") })
	if !drain.err.Contains(fmt.Sprintf("job %d on w1: a build of client ", runs)) || !drain.err.Contains(fmt.Sprintf("`weir job cancel %d`", runs)) {
		w.t.Errorf("drain does not name job %d: %s", runs, drain.err)
	}
	waits := w.gatedJob("drain", "waits")
	leader, _ := w.FindLeader()
	w.killNode(leader)
	w.WaitUntil("the worker to be back", func() bool { return w.workerState("drain", "w1") == "paused" })
	w.RestartNode(leader)
	w.waitForExplanation(waits, `the only suitable worker, "w1", is paused by an operator: new disk`)
	w.touch("runs-1")
	if a := drain.wait(); a.Code != 0 || !strings.Contains(a.Err, "no jobs are running on w1") {
		w.t.Errorf("drain: exit code %d, %s", a.Code, a.Err)
	}
	if j := w.waitForJob(runs); j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 1 {
		w.t.Errorf("the job that ran: %v", j)
	}
	w.Must(worker.Stop())
	w.startWorker(nil, "drain", "w1", capFile, 2)
	w.WaitUntil("the worker to be back", func() bool { return w.workerState("drain", "w1") == "paused" })
	for line, part := range map[string]string{
		"worker list drain": "paused", "worker show drain w1": "new disk", "pool show drain": "new disk",
	} {
		w.awaitOutput(line, part)
	}
	if j := w.job(waits); j.State != pb.JobState_JOB_STATE_QUEUED {
		w.t.Errorf("the job that waits: %v", j)
	}
	if out := w.ok(w.AdminFile, "worker", "exec", "drain", "--", "echo", "{}.example.org"); out != "w1.example.org\n" {
		w.t.Errorf("exec: %q", out)
	}
	w.touch("waits-1")
	w.ok(w.AdminFile, "worker", "unpause", "drain", "--all")
	w.waitForJob(waits)
	w.ok(w.AdminFile, "worker", "pause", "drain", "w8", "--auto-create", "--reason", "not yet")
	w.startWorker(nil, "drain", "w8", capFile, 1)
	w.WaitUntil("the new worker to be paused", func() bool { return w.workerState("drain", "w8") == "paused" })
	w.ok(w.AdminFile, "worker", "pause", "drain", "w8")
	if out := w.ok(w.AdminFile, "worker", "show", "drain", "w8"); !strings.Contains(out, "not yet") {
		w.t.Errorf("paused again without a reason:\n%s", out)
	}
	if a := w.weir(w.AdminFile, "worker", "pause", "drain", "gone1", "gone2", "gone3", "gone3",
		"--auto-create"); a.Code != 0 || !strings.Contains(a.Err, "paused 3 workers of pool drain") {
		w.t.Errorf("pause: exit code %d, %s", a.Code, a.Err)
	}
	w.checkRefused(w.weir(w.AdminFile, "worker", "forget", "drain", "gone1", "w8", "gone2"), 4, "1 of 3 workers were not removed: w8")
	if a := w.weir(w.AdminFile, "worker", "forget", "drain", "--all"); a.Code != 0 || !strings.Contains(a.Err, "kept 1 paused worker") {
		w.t.Errorf("forget --all, with one that is paused: exit code %d, %s", a.Code, a.Err)
	}
	w.ok(w.AdminFile, "worker", "unpause", "drain", "gone3")
	if a := w.weir(w.AdminFile, "worker", "forget", "drain", "--all"); a.Code != 0 ||
		!strings.Contains(a.Err, "removed worker gone3 of pool drain") || strings.Contains(a.Err, "w8") {
		w.t.Errorf("forget --all: exit code %d, %s", a.Code, a.Err)
	}
	w.checkRefused(w.weir(w.AdminFile, "worker", "forget", "drain"), 2, "--all")
	w.checkRefused(w.weir(w.AdminFile, "worker", "pause", "drain"), 2, "--all")
	w.checkRefused(w.weir(w.AdminFile, "worker", "pause", "drain", "w1", "w9"), 4, `no worker "w9"`)
}

// testPoolPause: a paused pool takes jobs and starts none.
func testPoolPause(w *world) {
	capFile := w.createPool("paused", nil)
	w.worker("paused", "p1", capFile, 1)
	w.ok(w.AdminFile, "pool", "pause", "paused", "--reason", "moving house")
	w.ok(w.AdminFile, "pool", "pause", "paused")
	id := w.gatedJob("paused", "job")
	w.waitForExplanation(id, "its pool is paused by an operator: moving house")
	if out := w.ok(w.AdminFile, "pool", "show", "paused"); !strings.Contains(out, "moving house") {
		w.t.Error(out)
	}
	w.touch("job-1")
	w.ok(w.AdminFile, "pool", "unpause", "paused")
	w.waitForJob(id)
	w.ok(w.AdminFile, "client", "set-rate", "tests", "2.5")
	if out := w.ok(w.AdminFile, "client", "list"); !strings.Contains(out, "2.5") {
		w.t.Error(out)
	}
	w.checkRefused(w.weir(w.AdminFile, "client", "set-rate", "tests", "0"), 2, "above 0")
	w.checkRefused(w.weir(w.AdminFile, "client", "set-limits", "tests"), 2, "--max-queued")
	w.ok(w.AdminFile, "client", "set-limits", "tests", "--max-queued", "70")
	w.ok(w.AdminFile, "client", "set-rate", "tests", "0.5", "--pool", "paused")
	out := w.ok(w.AdminFile, "client", "set-limits", "tests", "--pool", "paused", "--max-running", "8", "--max-urgent-per-hour", "90")
	if rows := strings.Join(strings.Fields(out), " "); !strings.Contains(rows, "tests 2.5 70 jobs - -") ||
		!strings.Contains(rows, "in paused 0.5 - 8 jobs 90 jobs") {
		w.t.Errorf("the client is shown as\n%s", out)
	}
	w.checkRefused(w.weir(w.AdminFile, "client", "set-rate", "nobody", "1"), 4, `no client "nobody"`)
}

// testEvict: an evicted job runs on another worker, its first build is killed, and no attempt counts as
// failed. A client that follows its log moves on to the next attempt.
func testEvict(w *world) {
	capFile := w.createPool("evict", &pb.PoolConfig{Attempts: 1})
	w.worker("evict", "e1", capFile, 2)
	id := w.gatedJob("evict", "job")
	w.WaitUntil("the build", func() bool { return w.isJobAlive("job") })
	follower := w.startWeir(w.AdminFile, "logs", "-f", fmt.Sprint(id))
	w.WaitUntil("the log", func() bool { return follower.out.Contains("Building on e1\n") })
	w.checkRefused(w.weir(w.AdminFile, "worker", "evict", "evict", "e1", "999999"), 4, "is not running job 999999")
	w.ok(w.AdminFile, "worker", "pause", "evict", "e1")
	w.ok(w.AdminFile, "worker", "evict", "evict", "e1", fmt.Sprint(id), "--reason", "new disk")
	took := w.WaitUntil("the build to die", func() bool { return !w.isJobAlive("job") })
	w.t.Logf("the build died %v after the eviction", took.Round(time.Millisecond))
	w.worker("evict", "e2", capFile, 2)
	w.touch("job-2")
	j := w.waitForJob(id)
	if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 2 || j.Attempts[1].Worker != "e2" ||
		j.Attempts[0].Outcome.Message != "new disk" {
		w.t.Errorf("the evicted job: %v", j)
	}
	if a := follower.wait(); a.Code != 0 || !strings.HasSuffix(a.Out, "\nBuilding on e2\nJob succeeded\n") ||
		!strings.Contains(a.Err, "attempt 1 on e1 ended") {
		w.t.Errorf("who followed its log: exit code %d, %q, %q", a.Code, a.Out, a.Err)
	}
}

// testRerun: failed jobs are found and rerun. Only finished jobs can be rerun.
func testRerun(w *world) {
	capFile := w.createPool("rerun", nil)
	w.worker("rerun", "r1", capFile, 2)
	run := func(code string, hint string) string {
		a := w.weir(w.AdminFile, "submit", "--client", "tests", "--pool", "rerun", "--cache-hint", hint, "--detach", "--", "sh", "-c", "exit "+code)
		id := strings.TrimSpace(a.Out)
		w.WaitUntil("the end of job "+id, func() bool { return strings.Contains(w.ok(w.AdminFile, "job", "show", id), "\nsettled ") })
		return id
	}
	good, bad, killed := run("0", "x"), run("3", "x"), run("137", "y")
	if out := w.ok(w.AdminFile, "jobs", "--pool", "rerun", "--state", "failed", "--cache-hint", "x", "--since",
		"1h"); !strings.Contains(out, "\n"+bad+" ") || strings.Contains(out, "\n"+good+" ") || strings.Contains(out, "\n"+killed+" ") {
		w.t.Errorf("the failed jobs with hint x:\n%s", out)
	}
	if out := w.ok(w.AdminFile, "job", "rerun", "--failed", "--since", "1h", "--pool", "rerun", "--exit-code",
		"137"); !strings.HasPrefix(out, killed+" runs again as ") || strings.Count(out, "\n") != 1 {
		w.t.Errorf("the jobs that ended with 137: %q", out)
	}
	first := w.ok(w.AdminFile, "job", "rerun", "--failed", "--since", "1h", "--pool", "rerun", "--exit-code", "3")
	repeat := w.ok(w.AdminFile, "job", "rerun", "--failed", "--since", "1h", "--pool", "rerun", "--exit-code", "3")
	if want := strings.Replace(first, "runs again as", "was already submitted again as",
		1); !strings.HasPrefix(first, bad+" runs again as ") || !strings.HasPrefix(repeat, want) {
		w.t.Errorf("the jobs that ended with 3: %q, and when the run is repeated: %q", first, repeat)
	}
	named := w.ok(w.AdminFile, "job", "rerun", bad, "--run", "tuesday")
	if again := w.ok(w.AdminFile, "job", "rerun", bad, "--run",
		"tuesday"); again != strings.Replace(named, "runs again as", "was already submitted again as", 1) {
		w.t.Errorf("a named run: %q, and repeated: %q", named, again)
	}
	if out := w.ok(w.AdminFile, "job", "rerun", "--failed", "--since", "1h", "--pool", "rerun", "--infrastructure"); out != "" {
		w.t.Errorf("nothing was lost, and these run again: %q", out)
	}
	if out := w.ok(w.AdminFile, "job", "rerun", good); !strings.HasPrefix(out, good+" runs again as ") {
		w.t.Errorf("the named job: %q", out)
	}
	submitOnce := []string{"submit", "--client", "tests", "--pool", "rerun", "--at-most-once"}
	w.checkAnswer(w.weir(w.AdminFile, append(submitOnce, "--retry-exit-codes", "7", "--", "true")...), 2, "leave out --retry-exit-codes")
	once := strings.TrimSpace(w.ok(w.AdminFile, append(submitOnce, "--detach", "--", "sh", "-c", "exit 9")...))
	w.WaitUntil("the end of job "+once, func() bool { return strings.Contains(w.ok(w.AdminFile, "job", "show", once), "\nsettled ") })
	out := w.ok(w.AdminFile, "job", "rerun", "--failed", "--since", "1h", "--pool", "rerun", "--exit-code", "9")
	if !strings.HasPrefix(out, once+" skipped: it has --at-most-once") {
		w.t.Errorf("a job that runs at most once: %q", out)
	}
	w.checkAnswer(w.weir(w.AdminFile, "job", "rerun", once), 0, "runs again as")
	// A job that cannot be rerun does not block the others.
	file := func(name string) string { return filepath.Join(w.shared, name) }
	w.ok(w.AdminFile, "client", "add", "leaver", "--pool", "rerun", "--file", file("leaver.cap"))
	w.checkRefused(w.weir(file("leaver.cap"), "submit", "--pool", "rerun", "--", "sh", "-c", "exit 5"), 1, "")
	last := run("5", "z")
	w.checkAnswer(w.weir(w.AdminFile, "client", "remove", "leaver"), 0, "unfinished jobs")
	a := w.weir(w.AdminFile, "job", "rerun", "--failed", "--since", "1h", "--pool", "rerun", "--exit-code", "5")
	if first, second, _ := strings.Cut(a.Out, "\n"); a.Code != 4 || !strings.Contains(first, ` skipped: `) ||
		!strings.HasPrefix(second, last+" runs again as ") {
		w.t.Errorf("exit code %d; the jobs of a client that is gone and of another: %q", a.Code, a.Out)
	}
	w.Must(os.WriteFile(file("value"), []byte("hunter2"), 0o600))
	w.ok(w.AdminFile, "pool", "create", "sealed", "--worker-cap", file("sealed.cap"))
	w.ok(w.AdminFile, "client", "add", "sealer", "--pool", "sealed", "--file", file("sealer.cap"))
	a = w.weir(file("sealer.cap"), "submit", "--pool", "sealed", "--wait-limit", "1s", "--secret", "token:"+file("value"), "--", "true")
	if out := w.ok(w.AdminFile, "job", "rerun", "--failed", "--since", "1h", "--pool", "sealed"); !strings.Contains(out, " skipped: it had secrets") {
		w.t.Errorf("a job that had a secret and ended with code %d: %q", a.Code, out)
	}
	if out := w.ok(w.AdminFile, "job", "rerun", "--failed", "--since", "1ms", "--pool", "rerun"); out != "" {
		w.t.Errorf("nothing has failed in the last millisecond, and these run again: %q", out)
	}
	waits := w.gatedJob("rerun", "job")
	w.checkRefused(w.weir(w.AdminFile, "job", "rerun", fmt.Sprint(waits)), 4, "once it has finished")
	w.checkRefused(w.weir(w.AdminFile, "job", "rerun", "--failed"), 2, "--since")
	w.checkRefused(w.weir(w.AdminFile, "jobs", "--pool", "reran"), 4, `no pool "reran"`)
	w.touch("job-1")
	w.waitForJob(waits)
}

// testEvictDeploymentWithArtifacts: the operator learns that a job with a key keeps its artifacts, and that naming it loses them.
func testEvictDeploymentWithArtifacts(w *world) {
	w.worker("keyed", "k1", w.createPool("keyed", nil), 2)
	deployer := w.createClient("keyed-deployer")
	startDeployment := func(key string) string {
		id := strings.TrimSpace(w.ok(deployer, "submit", "--pool", "keyed", "--detach", "--concurrency", key+"=1", "--artifact", "receipt", "--", "sleep", "1000"))
		w.WaitUntil("the deployment", func() bool { return hasLine(w.ok(deployer, "jobs"), []string{id + " ", "running"}) })
		return id
	}
	named, other := startDeployment("a"), startDeployment("b")
	w.ok(w.AdminFile, "worker", "pause", "keyed", "k1")
	w.checkAnswer(w.weir(w.AdminFile, "worker", "evict", "keyed", "k1", named), 0, "The artifacts of job "+named+" will be lost", "only if the command had not exited")
	w.checkAnswer(w.weir(w.AdminFile, "worker", "evict", "keyed", "k1"), 0, "moved 0 jobs", "weir worker evict keyed k1 "+other)
}

func testEvictDeployment(w *world) {
	w.worker("once", "o1", w.createPool("once", nil), 1)
	deployment := w.startWeir(w.createClient("deployer"), "submit", "--pool", "once", "--at-most-once", "--", "sh", "-c", "echo begun; sleep 1000")
	w.WaitUntil("the deployment", func() bool { return deployment.out.Contains("\nbegun\n") })
	w.checkAnswer(w.weir(w.AdminFile, "worker", "evict", "once", "o1"), 0, "moved 0 jobs", "and told it to stop job ")
	w.checkAnswer(deployment.wait(), 6, "stopped while it ran")
}
