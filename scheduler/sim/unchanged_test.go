package sim

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// Operators turn learning or stealing off to keep the scheduling decisions that they know, so those
// decisions must not change. The digests were recorded before waits for a cache depended on
// measurements; never rewrite them.
func TestPoliciesWithoutLearningOrStealingAreUnchanged(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for policy, want := range map[Policy]string{
		{}:            "c9a29cbe0ae5bf4b",
		{Learn: true}: "5dd808f55677b556",
		{Steal: true}: "11e8d2a050848afd",
	} {
		starts := sha256.New()
		for seed := range uint64(20) {
			runRandomHistory(t, policy, seed, starts)
		}
		if got := fmt.Sprintf("%x", starts.Sum(nil)[:8]); got != want {
			t.Errorf("%v: the decisions have the digest %s, want %s", policy, got, want)
		}
	}
}

// runRandomHistory submits, cancels and fails jobs while workers and leaders come and go. It writes a
// line for each start.
func runRandomHistory(t *testing.T, policy Policy, seed uint64, starts io.Writer) {
	t.Helper()
	config := unlimitedQueueConfig()
	policy.applyTo(config)
	c, err := New(config, Observer{Started: func(j *fsm.Job, a *fsm.Attempt) {
		fmt.Fprintln(starts, j.ID, j.FairStart, a.Worker, a.Started, a.Cached)
	}})
	testenv.Must(t, err)
	random := rand.New(rand.NewPCG(seed, 1))
	for range 400 {
		if err := takeRandomStep(c, random); err != nil {
			t.Fatalf("%v, seed %d: %v", policy, seed, err)
		}
	}
	if err := c.state.Check(); err != nil {
		t.Fatalf("%v, seed %d: %v", policy, seed, err)
	}
}

func takeRandomStep(c *Cluster, random *rand.Rand) error {
	no := random.IntN(5)
	name := fmt.Sprint("w", no)
	w := c.findWorker(name)
	job, _ := c.state.Job(c.state.LastJob() - fsm.JobID(random.IntN(6)))
	switch n := random.IntN(100); {
	case w == nil || (!w.connected && n < 50):
		return c.Connect(name, uint32(1+no%3), nil)
	case n < 2:
		return c.Leave(name)
	case n < 4:
		return c.Failover()
	case n < 10:
		return c.SetPaused(name, n == 4)
	case n < 16 && job != nil && job.Outcome == nil:
		return c.Cancel(job.ID)
	case n < 22 && job != nil && job.Running():
		return c.Finish(job.ID, []pb.OutcomeKind{pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_TIMED_OUT}[n%2])
	case n < 60:
		return c.Advance(time.Duration(random.IntN(40_000)) * time.Millisecond)
	}
	uncached := time.Duration(1+random.IntN(240)) * time.Second
	_, err := c.Submit(Submission{
		Client: fmt.Sprint("c", random.IntN(3)), Hint: []string{"", "a", "b", "c", "d", "e"}[random.IntN(6)],
		Urgent: random.IntN(8) == 0, Slots: uint32(1 + random.IntN(10)/9),
		Takes: Takes{Cached: uncached / time.Duration(1+random.IntN(8)), Uncached: uncached, Joins: true},
	})
	return err
}
