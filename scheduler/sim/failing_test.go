package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// build describes how a job behaves on a worker that is not broken.
type build struct {
	takes          time.Duration
	fails          bool
	passesAnywhere bool // passes even on a broken worker, as a linter would
}

var soundBuild = build{takes: time.Minute}

// brokenBuildTime is how soon a build fails on a broken worker.
const brokenBuildTime = 2 * time.Second

// farm is a pool in which workers may be broken. Its workers are called w1, w2 and so on.
type farm struct {
	*Cluster
	t                *testing.T
	builds           map[fsm.JobID]build
	broken           map[string]bool
	hasHealthCommand bool
	hasNoCaches      bool // pushFor gives its jobs no hints
	passingNames     int  // how many of every four job names in pushFor pass even on a broken worker
	finished         []*fsm.Job
	everBlamed       map[string]bool
}

func newFarm(t *testing.T, config *pb.PoolConfig, workers int, slots uint32) *farm {
	t.Helper()
	f := &farm{t: t, builds: map[fsm.JobID]build{}, broken: map[string]bool{}, everBlamed: map[string]bool{}}
	var err error
	f.Cluster, err = New(config, Observer{Started: f.runBuild, Ended: func(j *fsm.Job) { f.finished = append(f.finished, j) }})
	f.must(err)
	for i := range workers {
		f.must(f.Connect(fmt.Sprint("w", i+1), slots, nil))
	}
	return f
}

func withoutHoldBack() *pb.PoolConfig {
	config := unlimitedQueueConfig()
	config.HoldBack = pb.Switch_SWITCH_OFF
	return config
}

func (f *farm) must(err error) {
	f.t.Helper()
	testenv.Must(f.t, err)
}

// runBuild schedules the end of an attempt. A health command turns a broken worker's failure into a worker
// error, and the worker then takes no jobs.
func (f *farm) runBuild(j *fsm.Job, a *fsm.Attempt) {
	b, worker, lease := f.builds[j.ID], a.Worker, a.Lease
	kind := pb.OutcomeKind_OUTCOME_SUCCEEDED
	isBroken := f.broken[worker] && !b.passesAnywhere
	switch {
	case isBroken && f.hasHealthCommand:
		b.takes, kind = brokenBuildTime, pb.OutcomeKind_OUTCOME_WORKER_ERROR
	case isBroken:
		b.takes, kind = brokenBuildTime, pb.OutcomeKind_OUTCOME_FAILED
	case b.fails:
		kind = pb.OutcomeKind_OUTCOME_FAILED
	}
	f.At(f.Now()+b.takes, func() error {
		if kind == pb.OutcomeKind_OUTCOME_WORKER_ERROR {
			f.must(f.SetPaused(worker, true))
		}
		err := f.endBuild(worker, lease, kind)
		if f.plan.ShowBlame(worker) != nil {
			f.everBlamed[worker] = true
		}
		return err
	})
}

func (f *farm) submit(count int, s Submission, b build) {
	f.t.Helper()
	for range count {
		f.builds[f.state.LastJob()+1] = b
		_, err := f.Submit(s)
		f.must(err)
	}
}

// run submits one job, and returns it once it has finished.
func (f *farm) run(s Submission, b build) *fsm.Job {
	f.t.Helper()
	f.submit(1, s, b)
	f.finishAll()
	return f.finished[len(f.finished)-1]
}

func (f *farm) finishAll() {
	f.t.Helper()
	for deadline := f.Now() + 24*time.Hour; len(f.finished) < len(f.builds); {
		if f.Now() > deadline {
			f.t.Fatalf("%d jobs never finish", len(f.builds)-len(f.finished))
		}
		f.must(f.Advance(time.Second))
	}
}

// countSound returns how many jobs with a good build have finished, and how many of them did not
// succeed.
func (f *farm) countSound() (all, failed int) {
	for _, j := range f.finished {
		if f.builds[j.ID].fails {
			continue
		}
		all++
		if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			failed++
		}
	}
	return all, failed
}

func (f *farm) expectSoundFailures(limit int) {
	f.t.Helper()
	if all, failed := f.countSound(); failed > limit {
		f.t.Errorf("%d of %d sound builds failed, want at most %d", failed, all, limit)
	}
}

func (f *farm) heldBack() (names []string) {
	for _, w := range f.workers {
		if f.plan.ShowBlame(w.name).GetHeldBack() {
			names = append(names, w.name)
		}
	}
	return names
}

func (f *farm) expectHeldBack(want ...string) {
	f.t.Helper()
	if got := f.heldBack(); !slices.Equal(got, want) {
		f.t.Fatalf("at %v, the workers %v are held back, want %v", f.Now(), got, want)
	}
}

// breakWorker breaks a worker, and runs jobs of a client until the worker is blamed and the pool is idle.
func (f *farm) breakWorker(name, client string) {
	f.t.Helper()
	f.broken[name] = true
	for range 100 {
		f.submit(len(f.workers), Submission{Client: client}, build{takes: 3 * time.Second})
		f.finishAll()
		if f.plan.ShowBlame(name) != nil {
			return
		}
	}
	f.t.Fatalf("%s is not blamed", name)
}

// pushFor simulates three clients that push commits for some time. Their jobs use about two thirds
// of the given slots. One job in twenty has a real error.
func (f *farm) pushFor(length time.Duration, slots int, seed uint64) {
	const meanTime = 3 * time.Minute
	meanJobs := slots / 4
	random := rand.New(rand.NewPCG(seed, 2))
	meanGap := time.Duration(meanJobs) * meanTime * 3 / time.Duration(2*slots)
	for at := time.Duration(0); at < length; at += time.Duration(random.ExpFloat64() * float64(meanGap)) {
		client := fmt.Sprint("team", random.IntN(3))
		for target := range 1 + random.IntN(2*meanJobs-1) {
			b := build{takes: time.Duration(60+random.IntN(241)) * time.Second, fails: random.IntN(20) == 0}
			b.passesAnywhere = target%4 < f.passingNames
			s := Submission{Client: client, Name: fmt.Sprint("target ", target)}
			if !f.hasNoCaches {
				s.Hint = fmt.Sprint(client, "/", target)
			}
			f.At(at, func() error {
				f.submit(1, s, b)
				return nil
			})
		}
	}
	f.must(f.Advance(length))
	f.finishAll()
}

func TestBrokenWorkerFailsFewJobsOfADay(t *testing.T) {
	for _, c := range []struct {
		name             string
		config           *pb.PoolConfig
		hasHealthCommand bool
		least, limit     float64 // range of the percentage of good jobs that fail
	}{
		{"held back", unlimitedQueueConfig(), false, 0, 2},
		{"health command", unlimitedQueueConfig(), true, 0, 0},
		{"not held back", withoutHoldBack(), false, 10, 100},
	} {
		f := newFarm(t, c.config, 10, 4)
		f.broken["w7"], f.hasHealthCommand = true, c.hasHealthCommand
		f.pushFor(8*time.Hour, 40, 1)
		all, failed := f.countSound()
		share := 100 * float64(failed) / float64(all)
		t.Logf("%s: %d of %d sound jobs failed (%.1f %%)", c.name, failed, all, share)
		if share < c.least || share > c.limit {
			t.Errorf("%s: want %v to %v %%", c.name, c.least, c.limit)
		}
		if !c.hasHealthCommand && slices.ContainsFunc(f.finished, func(j *fsm.Job) bool { return len(j.Attempts) > 1 }) {
			t.Errorf("%s: a failed build was repeated", c.name)
		}
	}
}

// waitBesideBadCommit simulates two hours in which one client, early on, submits jobs that fail on
// every worker. It returns the mean wait of the other clients' jobs.
func waitBesideBadCommit(t *testing.T, config *pb.PoolConfig, workers, badJobs int, failsAfter time.Duration) time.Duration {
	const slots = 4
	var waited, jobs int64
	for seed := range uint64(3) {
		f := newFarm(t, config, workers, slots)
		f.At(10*time.Minute, func() error {
			f.submit(badJobs, Submission{Client: "careless"}, build{takes: failsAfter, fails: true})
			return nil
		})
		f.pushFor(2*time.Hour, workers*slots, seed)
		for _, j := range f.finished {
			if j.Client != "careless" {
				waited += j.Attempts[0].Started - j.Submitted
				jobs++
			}
		}
	}
	return time.Duration(waited/jobs) * time.Millisecond
}

func TestBadCommitHardlyDelaysOtherClients(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for _, workers := range []int{10, 2} {
		usual := waitBesideBadCommit(t, unlimitedQueueConfig(), workers, 0, 0)
		quick := waitBesideBadCommit(t, unlimitedQueueConfig(), workers, 500, brokenBuildTime)
		t.Logf("%d workers: %v usually, %v beside jobs that fail at once", workers, usual, quick)
		if quick >= usual*5/4 {
			t.Errorf("%d workers: quick failures raise the wait by a quarter or more", workers)
		}
		// Jobs that fail slowly use their client's share of the pool, with or without holding back.
		unheld := waitBesideBadCommit(t, withoutHoldBack(), workers, 500, time.Minute)
		slow := waitBesideBadCommit(t, unlimitedQueueConfig(), workers, 500, time.Minute)
		t.Logf("%d workers: %v beside jobs that fail after a minute, %v if nobody is held back", workers, slow, unheld)
		if slow >= unheld*5/4 {
			t.Errorf("%d workers: holding back raises the wait by a quarter or more", workers)
		}
	}
}

func TestBrokenWorkerIsHeldBackAgainAfterFailover(t *testing.T) {
	f := newFarm(t, unlimitedQueueConfig(), 5, 2)
	f.broken["w5"] = true
	f.submit(300, Submission{Client: "ci"}, build{takes: 10 * time.Second})
	f.must(f.Advance(30 * time.Second))
	f.expectHeldBack("w5")
	f.expectSoundFailures(7)
	const explanation = `"w5" has failed 7 attempts at work that succeeds elsewhere, and is held back for another`
	if details := f.plan.Explainer().Explain(f.state.LastJob(), 0).Details; !strings.Contains(fmt.Sprint(details), explanation) {
		t.Errorf("a waiting job is explained with %q", details)
	}
	if wanted, jobs := f.plan.WantedSlots(), 300-len(f.finished); wanted != jobs+2 || f.plan.FreeSlots() != 0 {
		t.Errorf("%d jobs want %d slots, and %d are free", jobs, wanted, f.plan.FreeSlots())
	}
	f.must(f.Leave("w5"))
	f.must(f.Connect("w5", 2, nil))
	f.expectHeldBack("w5")
	f.must(f.Failover())
	f.must(f.Advance(40 * time.Second))
	f.expectHeldBack("w5")
	f.expectSoundFailures(14)
	f.finishAll()
	f.expectSoundFailures(17)
	if wanted := f.plan.WantedSlots(); wanted != 0 {
		t.Errorf("a pool without jobs wants %d slots", wanted)
	}
}

func TestPausesDoubleUntilTheWorkerIsRepaired(t *testing.T) {
	f := newFarm(t, unlimitedQueueConfig(), 2, 5)
	f.breakWorker("w2", "ci")
	before := len(f.finished)
	f.submit(100, Submission{Client: "ci"}, build{takes: 2 * time.Hour})
	f.must(f.Advance(100 * time.Minute))
	var pauses []int64
	for i, j := range f.finished[before:] {
		pause := j.Last().Started - f.finished[before+i-1].Last().Ended
		pauses = append(pauses, (pause+30_000)/60_000)
	}
	if want := []int64{1, 2, 4, 8, 16, 30, 30}; !slices.Equal(pauses, want) {
		t.Errorf("the pauses took %v minutes, want %v", pauses, want)
	}
	f.expectSoundFailures(6 + len(pauses))

	f.broken["w2"] = false
	f.must(f.Advance(time.Hour))
	if w, _ := f.state.Worker(Pool, "w2"); w.Leases != 1 {
		t.Errorf("on trial, the worker runs %d jobs", w.Leases)
	}
	f.must(f.Advance(90 * time.Minute))
	f.expectHeldBack()
	if w, _ := f.state.Worker(Pool, "w2"); w.Leases != 5 {
		t.Errorf("after a success, the worker runs %d jobs", w.Leases)
	}
}

func TestRepairedWorkerReturnsToAnIdlePool(t *testing.T) {
	f := newFarm(t, unlimitedQueueConfig(), 2, 1)
	f.breakWorker("w2", "ci")
	f.expectHeldBack("w2")
	f.broken["w2"] = false
	f.must(f.Advance(time.Minute))
	for range 2 {
		f.run(Submission{Client: "ci"}, soundBuild)
	}
	f.expectHeldBack()
}

func TestHoldsLeaveNoJobWithoutAWorker(t *testing.T) {
	gpu := []*pb.Label{{Name: "gpu", Value: "yes"}}
	f := newFarm(t, unlimitedQueueConfig(), 9, 1)
	f.must(f.Connect("gpu", 1, gpu))
	for _, name := range []string{"gpu", "w1", "w2"} {
		f.breakWorker(name, "ci")
	}
	if held := f.heldBack(); len(held) != 2 || !slices.Contains(held, "gpu") {
		t.Fatalf("of three blamed workers among ten, %v are held back", held)
	}
	f.submit(20, Submission{Client: "ci", Labels: gpu}, build{takes: time.Second, passesAnywhere: true})
	f.must(f.Advance(21 * time.Second))
	if left := len(f.builds) - len(f.finished); left > 0 {
		t.Errorf("%d of 20 jobs have not run on the only worker with their label", left)
	}

	f.submit(30, Submission{Client: "ci"}, soundBuild)
	last := f.heldBack()[0]
	for _, w := range f.workers {
		f.must(f.SetPaused(w.name, w.name != last))
	}
	f.expectHeldBack()
	if w, _ := f.state.Worker(Pool, last); w.Leases == 0 {
		t.Errorf("%s is the last worker, and gets no job", last)
	}
}

func TestWorkerWithMoreFailuresReplacesOneThatIsHeldBack(t *testing.T) {
	f := newFarm(t, unlimitedQueueConfig(), 5, 1)
	f.breakWorker("w1", "ci")
	f.must(f.SetPaused("w1", true))
	f.breakWorker("w2", "ci")
	for f.plan.ShowBlame("w2").Failures <= f.plan.ShowBlame("w1").Failures {
		f.run(Submission{Client: "ci"}, soundBuild)
	}
	f.must(f.SetPaused("w1", false))
	f.expectHeldBack("w2")
}

func TestBrokenWorkerCostsEachFurtherClientOneJob(t *testing.T) {
	f := newFarm(t, unlimitedQueueConfig(), 2, 1)
	f.breakWorker("w2", "first")
	_, before := f.countSound()
	f.submit(10, Submission{Client: "second"}, soundBuild)
	f.submit(1, Submission{Client: "desk", Interactive: true}, soundBuild)
	f.must(f.Advance(30 * time.Second))
	if _, failed := f.countSound(); failed != before+1 {
		t.Errorf("%d further jobs failed, want one of the second client", failed-before)
	}
}

func TestCacheOnBrokenWorkerLosesItsPull(t *testing.T) {
	for _, config := range []*pb.PoolConfig{unlimitedQueueConfig(), withoutHoldBack()} {
		f := newFarm(t, config, 4, 2)
		project := Submission{Client: "ci", Hint: "app"}
		home := f.run(project, soundBuild).Worker()
		f.broken[home] = true
		for range 6 {
			f.run(project, soundBuild)
			for _, w := range f.workers { // the broken worker is now the one that has been idle longest
				if w.name != home {
					f.must(f.SetPaused(w.name, true))
					f.must(f.SetPaused(w.name, false))
				}
			}
		}
		f.expectSoundFailures(2)

		f.broken[home] = false
		for _, w := range f.workers {
			f.must(f.SetPaused(w.name, w.name != home))
		}
		f.run(project, soundBuild)
		for _, w := range f.workers {
			f.must(f.SetPaused(w.name, false))
		}
		if got := f.run(project, soundBuild).Worker(); got != home {
			t.Errorf("after a success on %s, the next job ran on %s", home, got)
		}
	}
}

func TestJobsStopWaitingForACacheThatFails(t *testing.T) {
	config := withoutHoldBack()
	config.Steal = pb.Switch_SWITCH_OFF
	f := newFarm(t, config, 2, 1)
	project := Submission{Client: "ci", Hint: "app"}
	f.broken[f.run(project, soundBuild).Worker()] = true
	f.submit(3, project, soundBuild)
	f.finishAll()
	f.expectSoundFailures(2)
}

func TestRerunAvoidsTheWorkerThatFailed(t *testing.T) {
	for _, isQueued := range []bool{false, true} {
		f := newFarm(t, unlimitedQueueConfig(), 2, 1)
		project := Submission{Client: "ci", Hint: "app"}
		home := f.run(project, soundBuild).Worker()
		f.broken[home] = true
		project.RerunOf = f.run(project, soundBuild).ID
		if isQueued { // a job with a concurrency key is never granted with its submit
			project.Concurrency = &pb.Concurrency{Key: "deploy", Most: 1}
		}
		other := f.run(project, soundBuild).Worker()
		if other == home {
			t.Fatalf("queued %v: the rerun went to %s again", isQueued, home)
		}
		f.must(f.SetPaused(other, true))
		if got := f.run(project, soundBuild).Worker(); got != home {
			t.Errorf("queued %v: without another worker, the rerun went to %s", isQueued, got)
		}
	}
}

func TestFailingCommandsKeepTheirWorkspace(t *testing.T) {
	f := newFarm(t, unlimitedQueueConfig(), 5, 2)
	command := Submission{Client: "desk", Hint: "weir-workspace/app", Interactive: true}
	home := f.run(command, soundBuild).Worker()
	for i := range 20 {
		if j := f.run(command, build{takes: time.Second, fails: true}); j.Worker() != home || len(j.Attempts) != 1 {
			t.Fatalf("command %d ran %d times, on %s; its workspace is on %s", i, len(j.Attempts), j.Worker(), home)
		}
	}
	if s := f.plan.ShowStreak(home); s != nil {
		t.Errorf("%d commands count against the worker", s.Failures)
	}
}

func TestOClustersRuleNamesFailingWorkersButDecidesAsBefore(t *testing.T) {
	config := unlimitedQueueConfig()
	Fixed.applyTo(config)
	f := newFarm(t, config, 3, 1)
	project := Submission{Client: "ci", Hint: "app"}
	home := f.run(project, soundBuild).Worker()
	f.broken[home] = true
	for range 8 {
		j := f.run(project, soundBuild)
		if j.Worker() != home {
			t.Fatalf("job %d left its cache for %s", j.ID, j.Worker())
		}
		project.RerunOf = j.ID
	}
	if s := f.plan.ShowStreak(home); s.GetFailures() != 8 || s.HeldBack {
		t.Errorf("the worker is shown with %v", s)
	}
}
