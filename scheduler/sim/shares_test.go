package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// contest is a new pool in which clients compete, with the jobs that have finished there.
type contest struct {
	*Cluster
	t        *testing.T
	random   *rand.Rand
	finished []*fsm.Job
}

func newContest(t *testing.T, workers int, slots, extraSlots uint32, rates map[string]float64) *contest {
	c := &contest{t: t, random: rand.New(rand.NewPCG(1, 2))}
	var err error
	c.Cluster, err = New(unlimitedQueueConfig(), Observer{Ended: func(j *fsm.Job) { c.finished = append(c.finished, j) }})
	c.check(err)
	for client, rate := range rates {
		c.check(c.SetRate(client, rate))
	}
	for i := range workers {
		c.check(c.ConnectWithExtraSlots(fmt.Sprint("w", i), slots, extraSlots, nil))
	}
	return c
}

func (c *contest) check(err error) {
	c.t.Helper()
	testenv.Must(c.t, err)
}

// submitBatch submits n jobs that take the given time, give or take a third.
func (c *contest) submitBatch(n int, takes time.Duration, job Submission) {
	for range n {
		varied := time.Duration(float64(takes) * (2 + 2*c.random.Float64()) / 3).Round(time.Millisecond)
		job.Takes = Takes{Cached: varied, Uncached: varied}
		_, err := c.Submit(job)
		c.check(err)
	}
}

// measureShare returns the percentage of the slot time that a client gets in half an hour. It first
// waits 15 minutes, so that the head start of the client that submitted first has evened out.
func (c *contest) measureShare(client string) float64 {
	c.check(c.Advance(15 * time.Minute))
	from := c.now
	c.check(c.Advance(30 * time.Minute))
	var own, all int64
	for _, j := range slices.AppendSeq(c.finished, c.state.Leases(Pool)) {
		end := j.Last().Ended
		if j.Running() {
			end = c.now
		}
		used := int64(j.Slots) * max(end-max(j.Last().Started, from), 0)
		all += used
		if j.Client == client {
			own += used
		}
	}
	return 100 * float64(own) / float64(all)
}

func TestSharesFollowTheRates(t *testing.T) {
	a, b := Submission{Client: "a"}, Submission{Client: "b"}
	unequalJobs := func(c *contest) {
		c.submitBatch(400, 4*time.Minute, b)
		c.submitBatch(1700, time.Minute, a)
	}
	for _, test := range []struct {
		name            string
		slots           uint32
		rateA, rateB    float64
		want, tolerance float64 // client a's share of the slot time, in percent
		submit          func(*contest)
	}{
		{"unequal jobs", 8, 3, 1, 75, 3, unequalJobs},
		{"only the ratio matters", 8, 0.03, 0.01, 75, 3, unequalJobs},
		{"few slots", 1, 3, 1, 75, 5, unequalJobs},
		{"failovers", 8, 3, 1, 75, 3, func(c *contest) {
			unequalJobs(c)
			for i := range 5 {
				c.At(time.Duration(i+1)*7*time.Minute, c.Failover)
			}
		}},
		{"short jobs, then long ones", 8, 1, 1, 50, 3, func(c *contest) {
			c.submitBatch(20, 5*time.Second, a)
			c.check(c.Advance(10 * time.Minute))
			c.submitBatch(450, 3*time.Minute, a)
			c.submitBatch(400, 3*time.Minute, b)
		}},
		{"one has a cache hint", 8, 1, 1, 50, 3, func(c *contest) {
			c.submitBatch(400, 3*time.Minute, Submission{Client: "a", Hint: "project"})
			c.submitBatch(400, 3*time.Minute, b)
		}},
		{"after a night's batch", 8, 3, 1, 75, 3, func(c *contest) {
			c.submitBatch(1500, 4*time.Minute, b)
			c.check(c.Advance(9 * time.Hour))
			unequalJobs(c)
		}},
		{"wide jobs", 8, 1, 1, 45, 10, func(c *contest) {
			c.submitBatch(150, 3*time.Minute, Submission{Client: "a", Slots: 4})
			c.submitBatch(500, 3*time.Minute, b)
		}},
		{"wide jobs with a large share", 8, 9, 1, 85, 10, func(c *contest) {
			c.submitBatch(300, 3*time.Minute, b)
			c.submitBatch(200, 3*time.Minute, Submission{Client: "a", Slots: 4})
		}},
		{"wide jobs with a small share", 4, 1, 4, 20, 8, func(c *contest) {
			c.submitBatch(100, 20*time.Minute, b)
			c.submitBatch(30, 20*time.Minute, Submission{Client: "a", Slots: 4})
		}},
		{"a changed rate applies to waiting jobs", 8, 1, 1, 75, 3, func(c *contest) {
			unequalJobs(c)
			c.check(c.SetRate("a", 3))
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newContest(t, 5, test.slots, 0, map[string]float64{"a": test.rateA, "b": test.rateB})
			test.submit(c)
			if got := c.measureShare("a"); math.Abs(got-test.want) > test.tolerance {
				t.Errorf("client a gets %.1f %% of the slot time, want %v ± %v", got, test.want, test.tolerance)
			}
		})
	}
}

// Ten people run interactive jobs of 20 s, each about once in ten minutes, while long jobs fill the
// pool. Shells keep about two of the extra slots busy.
func TestExtraSlotsStartCommandsOnAFullPool(t *testing.T) {
	c := newContest(t, 5, 8, 1, nil)
	c.submitBatch(2500, 10*time.Minute, Submission{Client: "ci"})
	for i := range 40 {
		c.At(time.Duration(i)*10*time.Minute, func() error {
			c.submitBatch(1, 20*time.Minute, Submission{Client: "shells", Interactive: true})
			return nil
		})
	}
	var end time.Duration
	for person := range 10 {
		job := Submission{Client: fmt.Sprint("p", person), Hint: fmt.Sprint("weir-workspace/", person), Interactive: true}
		var at time.Duration
		for range 40 {
			at += time.Minute + time.Duration(c.random.ExpFloat64()*float64(9*time.Minute))
			c.At(at, func() error { c.submitBatch(1, 20*time.Second, job); return nil })
		}
		end = max(end, at)
	}
	c.check(c.Advance(end + time.Minute))
	quick := 0
	for _, j := range c.finished {
		if j.Hint != "" && j.Last().Started-j.Submitted <= 5000 {
			quick++
		}
	}
	t.Logf("%d of 400 commands started within 5 s", quick)
	if quick < 380 {
		t.Errorf("only %d of 400 commands started within 5 s, want 95 %%", quick)
	}
}

func TestSlotsOnOtherWorkersDoNotCountAtALabel(t *testing.T) {
	c := newContest(t, 1, 8, 0, nil)
	gpu := []*pb.Label{{Name: "gpu", Value: "yes"}, {Name: "memory", Value: "large"}}
	c.check(c.ConnectWithExtraSlots("gpu", 2, 0, gpu))
	c.submitBatch(100, time.Minute, Submission{Client: "a", Labels: gpu[:1]})
	c.submitBatch(100, time.Minute, Submission{Client: "b", Labels: gpu})
	c.submitBatch(100, 5*time.Minute, Submission{Client: "a"})
	c.check(c.Advance(30 * time.Minute))
	ran := map[string]int{}
	for _, j := range c.finished {
		if j.Last().Worker == "gpu" {
			ran[j.Client]++
		}
	}
	if ran["a"] < 25 || ran["b"] < 25 {
		t.Errorf("the labelled worker ran %v, want about 30 jobs of each client", ran)
	}
}

// waitOf returns how long the first finished job that matches had to wait, or fails the test.
func (c *contest) waitOf(matches func(*fsm.Job) bool) time.Duration {
	c.t.Helper()
	i := slices.IndexFunc(c.finished, matches)
	if i < 0 {
		c.t.Fatal("the job still waits")
	}
	return time.Duration(c.finished[i].Last().Started-c.finished[i].Submitted) * time.Millisecond
}

func isInteractive(j *fsm.Job) bool { return j.Interactive }

func (c *contest) setPolicy(policy Policy, maxRunningPerClient int64) {
	config := unlimitedQueueConfig()
	policy.applyTo(config)
	config.MaxRunningPerClient = maxRunningPerClient
	c.check(c.Configure(config))
}

func TestWaitsEndWithoutLearningOrStealing(t *testing.T) {
	command := Submission{Client: "ada", Hint: "weir-workspace/ada", Interactive: true}
	for policy, job := range map[Policy]Submission{
		Fixed:                       command,
		{Steal: true}:               command,
		{Learn: true, ByLoad: true}: command,
		{Steal: true, ByLoad: true}: {Client: "ada", Hint: "app", Urgent: true},
	} {
		t.Run(policy.String(), func(t *testing.T) {
			c := newContest(t, 1, 1, 0, nil)
			c.setPolicy(policy, 0)
			c.submitBatch(1, time.Second, job)
			c.check(c.Advance(time.Minute))
			c.submitBatch(1, 45*time.Minute, Submission{Client: "ci"})
			c.check(c.ConnectWithExtraSlots("other", 1, 0, nil))
			c.submitBatch(100, 20*time.Second, Submission{Client: "ci"})
			c.submitBatch(1, time.Second, job)
			c.check(c.Advance(3 * time.Minute))
			c.waitOf(func(j *fsm.Job) bool { return j.Client == "ada" && j.ID > 1 })
		})
	}
}

func TestWideCommandGoesBeforeItsClientsBatch(t *testing.T) {
	for _, policy := range []Policy{Default, {Learn: true, Steal: true}} {
		t.Run(policy.String(), func(t *testing.T) {
			c := newContest(t, 1, 4, 1, nil)
			c.setPolicy(policy, 0)
			c.submitBatch(100, time.Minute, Submission{Client: "a"})
			c.submitBatch(1, time.Second, Submission{Client: "a", Slots: 2, Interactive: true})
			c.check(c.Advance(5 * time.Minute))
			c.waitOf(isInteractive)
		})
	}
}

func TestBatchLeavesRoomForACommandAtTheLimit(t *testing.T) {
	c := newContest(t, 1, 4, 0, nil)
	c.setPolicy(Default, 2)
	gpu := []*pb.Label{{Name: "gpu", Value: "yes"}}
	c.submitBatch(100, time.Minute, Submission{Client: "a"})
	c.submitBatch(100, time.Minute, Submission{Client: "b", Labels: gpu})
	c.submitBatch(1, time.Second, Submission{Client: "a", Labels: gpu, Interactive: true})
	c.check(c.Advance(3 * time.Minute))
	if len(c.finished) < 4 {
		t.Errorf("only %d jobs have finished while no worker could run the command", len(c.finished))
	}
	c.check(c.ConnectWithExtraSlots("gpu", 1, 0, gpu))
	c.check(c.Advance(10 * time.Minute))
	c.waitOf(isInteractive)
}

func TestUrgentJobWaitsBrieflyForAValuableCache(t *testing.T) {
	c := newContest(t, 1, 1, 0, nil)
	build := Submission{Client: "a", Hint: "app", Takes: Takes{Cached: 10 * time.Second, Uncached: 20 * time.Minute}}
	submitBuild := func() {
		_, err := c.Submit(build)
		c.check(err)
		c.check(c.Advance(25 * time.Minute))
	}
	submitBuild()
	submitBuild()
	c.submitBatch(1, 45*time.Minute, Submission{Client: "ci"})
	c.check(c.ConnectWithExtraSlots("other", 1, 0, nil))
	c.submitBatch(100, 30*time.Second, Submission{Client: "ci"})
	build.Urgent = true
	submitBuild()
	if wait := c.waitOf(func(j *fsm.Job) bool { return j.Urgent }); wait > 5*time.Minute {
		t.Errorf("the urgent job waited %v", wait)
	}
}

// underBothRules runs a test in a new pool for each rule.
func underBothRules(t *testing.T, slots uint32, test func(*contest)) {
	for _, policy := range []Policy{Default, {Learn: true, Steal: true}} {
		t.Run(policy.String(), func(t *testing.T) {
			c := newContest(t, 1, slots, 0, nil)
			c.setPolicy(policy, 0)
			test(c)
		})
	}
}

func TestDeploymentDoesNotWaitForAnotherClientsBatch(t *testing.T) {
	underBothRules(t, 2, func(c *contest) {
		deploy := &pb.Concurrency{Key: "deploy", Most: 1}
		c.submitBatch(100, time.Minute, Submission{Client: "docs"})
		c.submitBatch(1, time.Second, Submission{Client: "docs", Concurrency: deploy})
		c.submitBatch(1, time.Second, Submission{Client: "app", Concurrency: deploy})
		c.check(c.Advance(3 * time.Minute))
		var order []string
		for _, j := range c.finished {
			if j.Concurrency != "" {
				order = append(order, j.Client)
			}
		}
		if !slices.Equal(order, []string{"docs", "app"}) {
			c.t.Errorf("the deployments of %v have run, want docs and then app", order)
		}
	})
}

func TestCommandKeepsTheOrderOfItsClientsBatch(t *testing.T) {
	underBothRules(t, 1, func(c *contest) {
		c.submitBatch(5, time.Minute, Submission{Client: "a"})
		c.submitBatch(1, time.Second, Submission{Client: "a", Interactive: true})
		c.check(c.Advance(10 * time.Minute))
		var order []fsm.JobID
		for _, j := range c.finished {
			order = append(order, j.ID)
		}
		if want := []fsm.JobID{1, 6, 2, 3, 4, 5}; !slices.Equal(order, want) {
			c.t.Errorf("the jobs ran in the order %v, want %v", order, want)
		}
	})
}

func TestCommandUsesSlotsThatAreKeptForAWideJob(t *testing.T) {
	underBothRules(t, 4, func(c *contest) {
		c.submitBatch(1, 45*time.Minute, Submission{Client: "ci"})
		c.submitBatch(1, time.Minute, Submission{Client: "ci", Slots: 4})
		c.check(c.Advance(5 * time.Minute))
		c.submitBatch(1, time.Second, Submission{Client: "ada", Interactive: true})
		c.check(c.Advance(5 * time.Second))
		c.waitOf(isInteractive)
	})
}
