package report_test

import (
	"fmt"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/scheduler/internal/report"
)

// Cache hints keep a slow project on w0, and a quick project with the same command on w1. That must
// not make w0 count as slower.
func TestProjectsOnDifferentWorkersMakeNoneSlower(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(s *pb.JobSpec, project string)
		rows   int64
	}{
		"uploads": {func(s *pb.JobSpec, project string) { s.Git, s.Upload, s.CacheHint = nil, "digest", project }, 2},
		"directories": {func(s *pb.JobSpec, project string) {
			s.Git, s.Upload, s.Layers = nil, "digest", &pb.UploadLayers{Project: project}
		}, 2},
		"hints": {func(s *pb.JobSpec, project string) { s.CacheHint = project }, 1},
	} {
		var jobs []job
		for n := range int64(40) {
			worker, at := fmt.Sprint("w", n%2), n*minute
			change := func(s *pb.JobSpec) { c.change(s, "project of "+worker) }
			jobs = append(jobs, job{submitted: at, change: change, runs: ran(worker, at, at+40_000-n%2*30_000, ok)})
		}
		r := compute(t, play(t, jobs...), 0, hour)
		if r.NameCount != c.rows || r.Workers[0].Slower {
			t.Errorf("%s: %d rows, want %d; the first worker is %v", name, r.NameCount, c.rows, r.Workers[0])
		}
	}
}

// w0 is broken for six jobs, each of which succeeds in a rerun. Six failures are too few to make w0
// stand out, but the builds must still not count as flaky.
func TestBrokenWorkerMakesNoBuildFlaky(t *testing.T) {
	t.Parallel()
	var jobs []job
	add := func(name string, commit int64, worker string, outcome pb.OutcomeKind) {
		at := int64(len(jobs)+1) * 1000
		jobs = append(jobs, job{name: name, submitted: at, change: withSource(commit, "make"), runs: ran(worker, at, at+500, outcome)})
	}
	for commit := range int64(200) {
		add("test", commit, fmt.Sprint("w", commit%2), map[bool]pb.OutcomeKind{true: failed, false: ok}[commit%10 >= 8])
	}
	for commit := range int64(6) {
		add("test", 1000+commit, "w0", failed)
		add("test", 1000+commit, "w1", ok)
		if commit%3 == 2 {
			add("lint", 1000+commit, "w0", ok)
		}
	}
	add("test", 2000, "w0", ok)
	add("race", 2000, "w0", failed)
	add("race", 2000, "w1", ok)
	r := compute(t, play(t, jobs...), 0, hour)
	if r.FlakyNameCount != 1 || r.FlakyNames[0].Name != "race" || r.Workers[0].FailsMore {
		t.Errorf("the flaky names are %v, and the first worker is %v", r.FlakyNames, r.Workers[0])
	}
}

func TestRepeatsAreCountedByCause(t *testing.T) {
	t.Parallel()
	first := run{worker: "w0", from: 1, to: 9, outcome: broken, message: repeat.FullDiskPrefix + "the program exited with code 1"}
	r := compute(t, play(t,
		job{runs: append([]run{first}, ran("w0", minute, 2*minute, ok)...)},
		job{runs: append([]run{first}, ran("w0", minute, 2*minute, failed)...)},
		job{runs: append(ran("w1", 1, 9, lost), ran("w0", minute, 2*minute, ok)...)}), 0, hour)
	checkEqual(t, "repeats", &pb.PoolReport{Repeats: r.Repeats}, &pb.PoolReport{Repeats: []*pb.RepeatReport{
		{Cause: "full disk", Attempts: 2, SucceededJobs: 1, LastJob: 2}, {Cause: "worker lost", Attempts: 1, SucceededJobs: 1, LastJob: 3},
	}})
}

// The second job waits ten minutes for the first, and then five with nothing running.
func TestWaitsInAFullPool(t *testing.T) {
	t.Parallel()
	st := play(t, job{runs: ran("w0", 0, 10*minute, ok)}, job{change: withSlots(2), runs: ran("w0", 15*minute, 16*minute, ok)})
	for slots, want := range map[int64]*pb.FullPoolWaits{
		0: {Slots: 2, WaitTimeMs: 15 * minute, FullTimeMs: 10 * minute},
		2: {Slots: 2, WaitTimeMs: 15 * minute, FullTimeMs: 10 * minute},
		3: {Slots: 3, WaitTimeMs: 15 * minute},
	} {
		r := compute(t, st, 0, hour, func(req *report.Request) { req.SeesAll, req.Slots = true, slots })
		checkEqual(t, fmt.Sprint(slots, " slots"), r.FullPoolWaits, want)
	}
}
