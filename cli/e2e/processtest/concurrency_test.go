//go:build linux

package processtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// TestConcurrencyKeys cuts off a worker that runs a job with a concurrency key. The job runs again
// elsewhere, and the timestamps that the two runs write never overlap. A second job with the key
// waits for both runs; a job without the key does not.
func TestConcurrencyKeys(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	wire := newWire(t)
	// The default profile has longer timeouts, which avoids elections on a busy machine.
	w := start(t, local.Config{Host: wire.outer})
	w.createClient("tests")
	capFile := w.createPool("keys", &pb.PoolConfig{BackoffMs: 50, LeaseTtlMs: 5000})
	w.startWorker(wire.nsenterArgs(), "keys", "far", capFile, 2)
	w.WaitUntil("worker far to be ready", func() bool { return w.workerState("keys", "far") == "ready" })

	first := w.submitKeyedJob("keys", "first")
	w.WaitUntil("the first run", func() bool { return len(w.tickTimes("first-1")) > 3 })
	w.worker("keys", "near", capFile, 2)
	second := w.submitKeyedJob("keys", "second")
	w.waitForExplanation(second, `concurrency key "deploy" has reached its limit of 1 running job`, fmt.Sprintf("job %d holds the key", first))
	free := w.gatedJob("keys", "free")
	w.WaitUntil("a job without the key", func() bool { return w.isJobAlive("free") })

	cut := time.Now()
	wire.cut()
	w.WaitUntil("the lease to be over", func() bool { return w.job(first).Attempts[0].Outcome != nil })
	w.WaitUntil("explain to say why the key is taken", func() bool {
		return strings.Contains(w.ok(w.AdminFile, "job", "explain", fmt.Sprint(second)), "its build may still run there")
	})
	w.checkKeyHandover(cut)
	wire.restore()
	w.WaitUntil("the worker to be back", func() bool { return w.workerState("keys", "far") == "ready" })
	w.touch("free-1")
	w.touch("free-2") // the job has a second attempt if it ran on the lost worker
	w.waitForJob(free)
	w.finishWithoutOverlap(first, second)
}

// TestFrozenWorker freezes a worker's daemon, but not its build. Only the watchdog is left to kill a job
// whose concurrency key passes to another job.
func TestFrozenWorker(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	w.createClient("tests")
	capFile := w.createPool("keys", &pb.PoolConfig{BackoffMs: 50, LeaseTtlMs: 5000})
	frozen := w.worker("keys", "frozen", capFile, 1)
	first := w.submitKeyedJob("keys", "first")
	w.WaitUntil("the first run", func() bool { return len(w.tickTimes("first-1")) > 3 })
	w.worker("keys", "near", capFile, 1)
	second := w.submitKeyedJob("keys", "second")
	stopped := time.Now()
	w.Must(frozen.Signal(syscall.SIGSTOP))
	w.checkKeyHandover(stopped)
	if code := w.waitForExit(frozen); code != -1 {
		t.Errorf("the stopped worker ended with exit code %d", code)
	}
	w.finishWithoutOverlap(first, second)
}

// checkKeyHandover waits for the next run with the concurrency key, after the worker of the job
// "first" was lost. It checks that this run began after the lost worker's run had ended.
func (w *world) checkKeyHandover(lost time.Time) {
	w.t.Helper()
	next := ""
	w.WaitUntil("the next run with the key", func() bool {
		for _, name := range []string{"first-2", "second-1"} {
			if len(w.tickTimes(name)) > 3 {
				next = name
			}
		}
		return next != ""
	})
	old, other := w.tickTimes("first-1"), w.tickTimes(next)
	ended, begun := old[len(old)-1], other[0]
	w.t.Logf("after its worker was lost, the first run went on for %v; the next one (%s) began after %v",
		ended.Sub(lost).Round(time.Millisecond), next, begun.Sub(lost).Round(time.Millisecond))
	if ended.Before(lost) || !begun.After(ended) {
		w.t.Errorf("the lost run ticked last at %v, the next one first at %v", ended, begun)
	}
}

// finishWithoutOverlap lets both jobs finish, and checks that none of their runs overlapped.
func (w *world) finishWithoutOverlap(first, second uint64) {
	w.t.Helper()
	w.touch("first-end")
	w.touch("second-end")
	w.waitForJob(first)
	w.waitForJob(second)
	w.checkDisjoint(w.tickTimes("first-1"), w.tickTimes("first-2"), w.tickTimes("second-1"))
}

// submitKeyedJob is a job with the concurrency key deploy that ends once there is a file
// NAME-end. Until then it writes the time to NAME-ATTEMPT again and again.
func (w *world) submitKeyedJob(pool, name string) uint64 {
	w.t.Helper()
	at := filepath.Join(w.shared, name)
	script := fmt.Sprintf(`while ! [ -e %[1]s-end ]; do date +%%s%%N >>%[1]s-$WEIR_ATTEMPT; sleep 0.02; done`, at)
	req := submit(pool, "sh", "-c", script)
	req.Client, req.Spec.Concurrency = "tests", &pb.Concurrency{Key: "deploy", Most: 1}
	r, err := w.AdminClient.Submit(w.ctx, req)
	w.Must(err)
	return r.Job
}

// tickTimes returns the timestamps that an attempt of a job from submitKeyedJob has written.
func (w *world) tickTimes(attempt string) (times []time.Time) {
	text, _ := os.ReadFile(filepath.Join(w.shared, attempt))
	for line := range strings.Lines(string(text)) {
		if n, err := strconv.ParseInt(strings.TrimSuffix(line, "\n"), 10, 64); err == nil && strings.HasSuffix(line, "\n") {
			times = append(times, time.Unix(0, n))
		}
	}
	return times
}

// checkDisjoint checks that no two runs overlapped.
func (w *world) checkDisjoint(runs ...[]time.Time) {
	w.t.Helper()
	for i, a := range runs {
		for j, b := range runs {
			if i < j && len(a) > 0 && len(b) > 0 && !a[len(a)-1].Before(b[0]) && !b[len(b)-1].Before(a[0]) {
				w.t.Errorf("run %d was there from %v to %v, and run %d from %v to %v", i, a[0], a[len(a)-1], j, b[0], b[len(b)-1])
			}
		}
	}
}
