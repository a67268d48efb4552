package sim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

const day = 24 * time.Hour

func (f *farm) expectEverBlamed(want ...string) {
	f.t.Helper()
	if got := slices.Sorted(maps.Keys(f.everBlamed)); !slices.Equal(got, want) {
		f.t.Errorf("the workers %v were blamed, want %v", got, want)
	}
}

// eachDay calls play for each seed, to simulate a day on a pool of ten workers with four slots.
// Every other seed runs without caches.
func eachDay(t *testing.T, play func(f *farm, seed uint64)) {
	for seed := range uint64(testenv.Shrink(t, 2, 1)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			f := newFarm(t, unlimitedQueueConfig(), 10, 4)
			f.hasNoCaches = seed%2 == 1
			play(f, seed)
		})
	}
}

func TestBlameSavesTheJobsOfADay(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	for _, c := range []struct {
		name         string
		broken       []string
		passingNames int
		limit        float64 // highest percentage of good jobs that may fail
	}{
		{"one broken worker", []string{"w7"}, 0, 2},
		{"a quarter of the names pass there", []string{"w7"}, 1, 4},
		{"two broken workers", []string{"w3", "w7"}, 0, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			eachDay(t, func(f *farm, seed uint64) {
				f.passingNames = c.passingNames
				f.At(time.Duration(seed)*time.Hour, func() error {
					for _, name := range c.broken {
						f.broken[name] = true
					}
					return nil
				})
				f.pushFor(day, 40, seed)
				all, failed := f.countSound()
				share := 100 * float64(failed) / float64(all)
				f.t.Logf("%d of %d sound jobs failed (%.2f %%)", failed, all, share)
				if share >= c.limit {
					f.t.Errorf("want less than %v %%", c.limit)
				}
				f.expectEverBlamed(c.broken...)
			})
		})
	}
}

// No worker is blamed for bad commits. Each hour has a bad commit, and ten minutes later its fix.
// The commits differ in how soon their jobs fail, and in how many different names the jobs have.
func TestBlameSparesWorkersAfterBadCommits(t *testing.T) {
	t.Parallel()
	eachDay(t, func(f *farm, seed uint64) {
		push := func(at time.Duration, names int, b build) {
			f.At(at, func() error {
				for n := range 500 {
					f.submit(1, Submission{Client: "team0", Name: fmt.Sprint("target ", n%names)}, b)
				}
				return nil
			})
		}
		for hour := range testenv.Shrink(t, 18, 2) {
			at, names := time.Duration(hour+1)*time.Hour, []int{1, 20, 500}[hour/2%3]
			push(at, names, build{takes: []time.Duration{brokenBuildTime, 30 * time.Second}[hour%2], fails: true})
			push(at+10*time.Minute, names, build{takes: 20 * time.Second})
		}
		f.pushFor(testenv.Shrink(t, day, 3*time.Hour), 40, seed)
		f.expectEverBlamed()
	})
}

// No worker is blamed when a developer's builds fail for a while, and then pass for a while.
func TestBlameSparesWorkersOfAFailingDeveloper(t *testing.T) {
	t.Parallel()
	length := testenv.Shrink(t, day, 2*time.Hour)
	develop := func(f *farm, seed uint64, hint string) {
		random := rand.New(rand.NewPCG(seed, 5))
		b := build{takes: 20 * time.Second}
		for at := time.Duration(0); at < length; at += 3 * time.Minute {
			b.fails = random.IntN(10) < map[bool]int{true: 7, false: 4}[b.fails]
			next := b
			f.At(at, func() error {
				f.submit(1, Submission{Client: "ada" + hint, Name: "test", Hint: hint}, next)
				return nil
			})
		}
	}
	eachDay(t, func(f *farm, seed uint64) {
		develop(f, seed, "")
		develop(f, seed+100, "app")
		f.pushFor(length, 40, seed)
		f.expectEverBlamed()
	})
	for seed := range uint64(12) {
		f := newFarm(t, unlimitedQueueConfig(), 1+int(seed%3), 2)
		develop(f, seed, []string{"", "app"}[seed%2])
		f.must(f.Advance(length))
		f.expectEverBlamed()
	}
}

// The jobs of a matrix share a name. A variant that always fails, and keeps going to the same worker,
// must not get that worker blamed. A broken worker is still blamed.
func TestBlameTellsTheVariantsOfAMatrixApart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		variant func(push, entry int) int // variant -1 always fails
		broken  []string
	}{
		"a failing variant":                       {variant: func(_, entry int) int { return entry - 1 }},
		"a broken worker gets each variant":       {func(push, entry int) int { return (push + entry) % 3 }, []string{"w1"}},
		"a broken worker, new values in each run": {func(push, entry int) int { return 3*push + entry }, []string{"w1"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFarm(t, unlimitedQueueConfig(), 3, 1)
			for _, worker := range c.broken {
				f.broken[worker] = true
			}
			for push := range 30 {
				for entry := range 3 {
					variant := c.variant(push, entry)
					job := Submission{Client: "ci", Name: "test", Env: []*pb.EnvVar{{Name: "VARIANT", Value: fmt.Sprint(variant)}}}
					f.submit(1, job, build{takes: time.Duration(entry+1) * 10 * time.Second, fails: variant < 0})
				}
				f.must(f.Advance(10 * time.Minute))
			}
			f.expectEverBlamed(c.broken...)
		})
	}
}

// A developer's failing tries all run on the only free worker, the fix runs on the other worker,
// and the next mistakes on the first worker again. That worker must not be blamed.
func TestBlameSparesTheWorkerOfADevelopersManyTries(t *testing.T) {
	t.Parallel()
	f := newFarm(t, unlimitedQueueConfig(), 2, 1)
	test, mistake := Submission{Client: "ada", Name: "test"}, build{takes: time.Second, fails: true}
	f.submit(1, Submission{Client: "nightly"}, build{takes: time.Hour})
	f.must(f.Advance(time.Second))
	for range 15 {
		f.submit(1, test, mistake)
		f.must(f.Advance(2 * time.Minute))
	}
	first := f.finished[0].Worker()
	f.finishAll()
	f.must(f.SetPaused(first, true))
	f.run(test, soundBuild)
	f.submit(1, Submission{Client: "nightly"}, build{takes: time.Hour})
	f.must(f.SetPaused(first, false))
	for range 3 {
		f.submit(1, test, mistake)
		f.must(f.Advance(3 * time.Second))
	}
	if left := len(f.builds) - len(f.finished) - 1; left > 0 {
		t.Errorf("%d builds wait beside the free worker", left)
	}
	f.expectEverBlamed()
}

// A broken worker must not fail a whole burst of jobs before any other worker has a result.
func TestBlameSavesABurstOfJobs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		names, limit int
		hasLinter    bool
		blamed       []string
	}{
		{"one name", 1, 6, false, []string{"w5"}},
		{"one of four names passes", 4, 9, true, []string{"w5"}},
		{"no work runs twice", 60, 7, false, nil},
	} {
		f := newFarm(t, unlimitedQueueConfig(), 5, 1)
		f.broken["w5"] = true
		for n := range 60 {
			b := build{takes: 5 * time.Second, passesAnywhere: c.hasLinter && n%4 == 0}
			f.submit(1, Submission{Client: "ci", Name: fmt.Sprint("job ", n%c.names)}, b)
		}
		f.finishAll()
		_, failed := f.countSound()
		t.Logf("%s: %d of 60 failed", c.name, failed)
		f.expectSoundFailures(c.limit)
		f.expectEverBlamed(c.blamed...)
	}
}

func TestBlameAddsUpTheFailuresOfManyClients(t *testing.T) {
	t.Parallel()
	f := newFarm(t, unlimitedQueueConfig(), 3, 1)
	f.broken["w2"] = true
	for n := range 200 {
		f.run(Submission{Client: fmt.Sprint("dev", n%10)}, soundBuild)
	}
	f.expectHeldBack("w2")
	f.expectSoundFailures(25)
}

func TestHeldBackWorkerKeepsItsWorkspaces(t *testing.T) {
	t.Parallel()
	for _, isPoolFull := range []bool{false, true} {
		f := newFarm(t, unlimitedQueueConfig(), 2, 1)
		command := Submission{Client: "ci", Hint: "weir-workspace/app", Interactive: true}
		quick := build{takes: time.Second, passesAnywhere: true}
		home := f.run(command, quick).Worker()
		f.broken[home] = true
		f.submit(30, Submission{Client: "ci"}, soundBuild)
		f.finishAll()
		if isPoolFull {
			f.submit(3, Submission{Client: "ci"}, soundBuild)
			f.must(f.Advance(5 * time.Second))
		}
		f.expectHeldBack(home)
		f.submit(1, command, quick)
		f.must(f.Advance(2 * time.Second))
		if j := f.finished[len(f.finished)-1]; !j.Interactive || j.Worker() != home {
			t.Errorf("full pool %v: the last job to finish is %d, on %s; the workspace is on %s", isPoolFull, j.ID, j.Worker(), home)
		}
		command.Hint = "weir-workspace/new"
		if j := f.run(command, quick); j.Worker() == home {
			t.Errorf("full pool %v: a new workspace went to the worker that is held back", isPoolFull)
		}
	}
}

// A suspected worker gets long builds one at a time, because nothing shows whether the builds are
// good until the first ends on the other worker.
func TestSuspectGetsLongBuildsOneByOne(t *testing.T) {
	t.Parallel()
	f := newFarm(t, unlimitedQueueConfig(), 2, 8)
	f.broken["w2"] = true
	f.submit(100, Submission{Client: "ci"}, build{takes: 2 * time.Hour})
	f.must(f.Advance(100 * time.Minute))
	f.expectSoundFailures(12 + 7) // the failures before the first pause, plus one after each pause
	f.expectEverBlamed()
	f.submit(8, Submission{Client: "other"}, build{takes: time.Minute, passesAnywhere: true})
	f.must(f.Advance(time.Second))
	if w, _ := f.state.Worker(Pool, "w2"); w.Leases != 8 {
		t.Errorf("the suspect runs %d jobs of another client", w.Leases)
	}
}

// A developer whose jobs fail does not wait for a suspected worker's pause while the other worker
// is busy with an older job, whether that is another client's or the developer's own.
func TestSuspectKeepsNoFailingDeveloperWaiting(t *testing.T) {
	t.Parallel()
	for _, older := range []Submission{{Client: "nightly"}, {Client: "ada", Name: "benchmark"}, {Client: "ada", Name: "shell", Interactive: true}} {
		f := newFarm(t, unlimitedQueueConfig(), 2, 1)
		f.submit(1, older, build{takes: time.Hour})
		f.must(f.Advance(5 * time.Minute))
		for round := range 12 {
			f.submit(3, Submission{Client: "ada", Name: "test"}, build{takes: time.Second, fails: true})
			f.must(f.Advance(5 * time.Second))
			if len(f.finished) != 3*(round+1) {
				t.Errorf("beside job %q of %s, a build of round %d waits", older.Name, older.Client, round+1)
				break
			}
		}
		f.expectEverBlamed()
	}
}

// In a busy pool, a bad commit cannot fail on most workers, since most are busy. Its jobs must
// still not be delayed.
func TestSuspectsDoNotDelayABadCommitInABusyPool(t *testing.T) {
	t.Parallel()
	for _, free := range []int{2, 5} {
		f := newFarm(t, unlimitedQueueConfig(), 10, 1)
		f.submit(10-free, Submission{Client: "nightly"}, build{takes: 5 * time.Hour})
		f.submit(500, Submission{Client: "ci"}, build{takes: 2 * time.Second, fails: true})
		f.must(f.Advance(time.Duration(1000/free+10) * time.Second))
		if len(f.finished) != 500 {
			t.Errorf("%d free workers have finished only %d jobs", free, len(f.finished))
		}
		f.expectEverBlamed()
	}
}

// In a full pool, the broken worker is the only free one. It must not use up the queue.
func TestSuspectDoesNotUseUpTheQueueOfAFullPool(t *testing.T) {
	t.Parallel()
	f := newFarm(t, unlimitedQueueConfig(), 3, 1)
	f.must(f.SetPaused("w3", true))
	f.submit(2, Submission{Client: "nightly"}, build{takes: 5 * time.Minute})
	f.broken["w3"] = true
	f.must(f.SetPaused("w3", false))
	f.submit(60, Submission{Client: "ci"}, build{takes: 5 * time.Second})
	f.finishAll()
	// failures before the first pause, one per minute while the pool is full, and later trials
	f.expectSoundFailures(5 + 5 + 4)
}

// A script submits more slowly than the broken worker fails, so no queue forms. The worker is still
// avoided while jobs of the same batch run elsewhere.
func TestSuspectIsAvoidedWhileTheSameBatchRunsElsewhere(t *testing.T) {
	t.Parallel()
	f := newFarm(t, unlimitedQueueConfig(), 2, 1)
	f.broken["w2"] = true
	for range 30 {
		f.submit(1, Submission{Client: "ci"}, build{takes: 2 * time.Minute})
		f.must(f.Advance(3 * time.Second))
	}
	f.expectSoundFailures(6)
	if why := f.plan.Explainer().Explain(f.state.LastJob(), 0).Why; !strings.Contains(why, `avoids worker "w2"`) {
		t.Errorf("a job that waits beside the free worker is explained with %q", why)
	}
}

// Each job names its own commit, so no work ever runs twice and the broken worker cannot be blamed.
// It must still fail only a few jobs.
func TestSuspectFailsFewJobsWithoutAVerdict(t *testing.T) {
	t.Parallel()
	f := newFarm(t, unlimitedQueueConfig(), 3, 1)
	f.broken["w2"] = true
	for n := range 500 {
		f.run(Submission{Client: "ci", Name: fmt.Sprint("commit ", n)}, soundBuild)
	}
	f.expectSoundFailures(30)
	f.expectEverBlamed()
}
