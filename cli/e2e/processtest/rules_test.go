//go:build linux

package processtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// testRules tests when builds run and are retried: a client's limit that predates the pool, its priorities,
// and the exit codes that cause a retry.
func testRules(w *world) {
	few := w.createClient("few")
	w.ok(w.AdminFile, "client", "set-max-running", "few", "1")
	w.worker("rules", "rules1", w.createPool("rules", &pb.PoolConfig{Attempts: 2, BackoffMs: 50}), 4)
	begin := func(script string, flags ...string) uint64 {
		w.t.Helper()
		args := append([]string{"submit", "--pool", "rules", "--detach"}, flags...)
		id, err := strconv.ParseUint(strings.TrimSpace(w.ok(few, append(args, "--", "sh", "-c", script)...)), 10, 64)
		w.Must(err)
		return id
	}
	order := filepath.Join(w.shared, "order")
	first := begin(fmt.Sprintf("while ! [ -e %s ]; do sleep 0.05; done", filepath.Join(w.shared, "gate")))
	low := begin("echo low >>" + order)
	high := begin("echo high >>"+order, "--priority", "9")
	w.WaitUntil("the first build", func() bool { return w.job(first).State == pb.JobState_JOB_STATE_RUNNING })
	for _, id := range []uint64{low, high} {
		w.waitForExplanation(id, "client few has reached its limit of 1 running job in this pool")
	}
	w.touch("gate")
	w.waitForJob(low)
	w.waitForJob(high)
	if ran, err := os.ReadFile(order); err != nil || string(ran) != "high\nlow\n" {
		w.t.Errorf("they ran in the order %q, %v", ran, err)
	}

	for code, attempts := range map[int]int{75: 2, 4: 1} {
		j := w.waitForJob(begin(fmt.Sprintf("exit %d", code), "--retry-exit-codes", "3,75"))
		if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_FAILED || j.Outcome.ExitCode != int32(code) || len(j.Attempts) != attempts {
			w.t.Errorf("a build that ends with %d: %v, want %d attempts", code, j, attempts)
		}
	}
}
