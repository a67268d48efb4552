package report_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/report"
)

const repository = "https://git.example.org/acme/api.git"

func withSlots(n uint32) func(*pb.JobSpec) { return func(s *pb.JobSpec) { s.Slots = n } }

// morning is a workload for a report from 1:00 to 3:30.
func morning() []job {
	return []job{
		{name: "earlier", submitted: 1, runs: ran("w0", 1, 30*minute, ok)},
		{name: "elsewhere", pool: "arm", submitted: 2, runs: ran("w0", 2, 3*hour, ok)},
		{name: "test", submitted: 40 * minute, change: withSlots(2), runs: []run{{worker: "w0", from: 50 * minute, to: 90 * minute, outcome: ok, memory: 100}}},
		{name: "test", submitted: 55 * minute, change: withSlots(2), runs: []run{
			{worker: "w1", from: 75 * minute, to: 85 * minute, outcome: lost},
			{worker: "w0", from: 105 * minute, to: 135 * minute, outcome: failed, memory: 300},
		}},
		{client: "ada", submitted: 88 * minute, runs: []run{{worker: "w1", from: 90 * minute, to: 120 * minute, outcome: ok, memory: 900, reserved: 3}}},
		{client: "bob", name: "superseded", submitted: 2 * hour, cancelled: 2*hour + 8*minute},
		{name: "still runs", submitted: 2 * hour, runs: ran("w1", 2*hour+50*minute, 0, 0)},
		{client: "ada", name: "still waits", submitted: 3 * hour},
	}
}

func waits(jobs, notStarted, median, p95 int64) *pb.WaitTimes {
	return &pb.WaitTimes{Jobs: jobs, NotStarted: notStarted, MedianMs: median * minute, P95Ms: p95 * minute}
}

func load(jobs, slotMinutes, minutes, peak int64, w *pb.WaitTimes) *pb.PoolLoad {
	return &pb.PoolLoad{JobsRun: jobs, SlotTimeMs: slotMinutes * minute, MeanSlots: float64(slotMinutes) / float64(minutes), PeakSlots: peak, Waits: w}
}

func TestReportHasTheKnownAnswers(t *testing.T) {
	hours := []*pb.PoolLoad{
		load(3, 60+20+30+90, 60, 5, waits(2, 0, 2, 20)),
		load(2, 30+10, 60, 2, waits(2, 1, 8, 50)),
		load(1, 30, 30, 1, waits(1, 1, 30, 30)),
	}
	test := &pb.NameReport{
		Name:              "test",
		Client:            "ci",
		Repository:        repository,
		Jobs:              2,
		SlotTimeMs:        140 * minute,
		Runs:              2,
		FailedRuns:        1,
		MedianSuccessMs:   40 * minute,
		MeasuredJobs:      2,
		MedianMemoryBytes: 100,
		PeakMemoryBytes:   300,
		RepeatedBuilds:    1,
		FlakyBuilds:       1,
		FlakyExample:      &pb.FlakyExample{FailedJob: 4, SucceededJob: 3},
	}
	unnamed := &pb.NameReport{
		Command: "make test", Client: "ada", Repository: repository, Jobs: 1, SlotTimeMs: 90 * minute, Runs: 1, MedianSuccessMs: 30 * minute,
		MeasuredJobs: 1, MedianMemoryBytes: 900, PeakMemoryBytes: 900,
	}
	want := &pb.PoolReport{
		Pool:        "linux",
		SinceMs:     midnight + hour,
		NowMs:       midnight + 210*minute,
		Jobs:        6,
		Load:        load(4, 270, 150, 5, waits(5, 2, 20, 50)),
		ClientCount: 3,
		Clients: []*pb.ClientReport{
			{Client: "ci", Jobs: 3, SlotTimeMs: 180 * minute, UsedFraction: 2.0 / 3, ShareFraction: 0.6, Waits: waits(2, 0, 20, 50)},
			{Client: "ada", Jobs: 2, SlotTimeMs: 90 * minute, UsedFraction: 1.0 / 3, ShareFraction: 0.2, Waits: waits(2, 1, 2, 30)},
			{Client: "bob", Jobs: 1, ShareFraction: 0.2, Waits: waits(1, 1, 8, 8)},
		},
		NameCount: 3,
		NamesByTime: []*pb.NameReport{test, unnamed, {
			Name:       "still runs",
			Client:     "ci",
			Repository: repository,
			Jobs:       1,
			SlotTimeMs: 40 * minute,
		}},
		NamesByMemory:  []*pb.NameReport{unnamed, test},
		FlakyNameCount: 1,
		FlakyNames:     []*pb.NameReport{test},
		WorkerCount:    2,
		Repeats:        []*pb.RepeatReport{{Cause: "worker lost", Attempts: 1, LastJob: 4}},
		Workers: []*pb.WorkerReport{
			{Worker: "w0", Jobs: 2, SlotTimeMs: 120 * minute, Attempts: 2, FailedRuns: 1, ComparedAttempts: 2, ComparedFailures: 1, ExpectedFailures: 2},
			{Worker: "w1", Jobs: 3, SlotTimeMs: 150 * minute, Attempts: 2, WorkerErrors: 1, ComparedAttempts: 1, ComparedFailures: 1, ExpectedFailures: 0.5},
		},
	}
	for i, l := range hours {
		want.Hours = append(want.Hours, &pb.ReportHour{SinceMs: midnight + int64(i+1)*hour, Load: l})
		want.HoursOfDay = append(want.HoursOfDay, &pb.ReportHourOfDay{Hour: int32(i + 1), Load: l})
	}
	checkEqual(t, "the report", compute(t, play(t, morning()...), hour, 210*minute), want)
}

func TestReportTellsNothingOfHiddenJobs(t *testing.T) {
	asAda := func(r *report.Request) {
		r.Sees, r.WithShares = func(j *fsm.Job) bool { return j.Client == "ada" }, false
	}
	alone := slices.DeleteFunc(morning(), func(j job) bool { return j.client != "ada" })
	got := compute(t, play(t, morning()...), hour, 210*minute, asAda)
	checkEqual(t, "among other clients", got, compute(t, play(t, alone...), hour, 210*minute, asAda))
	if got.Jobs != 2 || got.Clients[0].ShareFraction != 0 {
		t.Errorf("want two jobs and no share: %v", got)
	}
}

// The sound builds stay with their cache on w0. So w1 sees only the jobs that neither worker can fetch.
func TestJobsThatNoWorkerCanFetchAccuseNoWorker(t *testing.T) {
	var jobs []job
	for i := range int64(10) {
		at := 1 + i*hour
		jobs = append(jobs, job{name: "test", submitted: at, runs: []run{
			{worker: "w0", from: at, to: at + minute, outcome: broken, lacksAccess: true},
			{worker: "w1", from: at + 5*minute, to: at + 6*minute, outcome: failed, lacksAccess: true},
			{worker: "w0", from: at + 10*minute, to: at + 11*minute, outcome: failed, lacksAccess: true},
		}})
		for sound := at + 20*minute; sound < at+hour-minute; sound += 2 * minute {
			jobs = append(jobs, job{name: "test", submitted: sound, runs: ran("w0", sound, sound+minute, ok)})
		}
	}
	for _, w := range compute(t, play(t, jobs...), 0, 11*hour).Workers {
		if w.FailsMore || w.WorkerErrors != 10 {
			t.Errorf("the report on worker %s is %v", w.Worker, w)
		}
	}
}

func TestHoursFollowTheTimeZone(t *testing.T) {
	st := play(t, job{submitted: 1, runs: ran("w0", hour, 2*hour, ok)}, job{submitted: 2, runs: ran("w0", 25*hour, 26*hour, ok)})
	for offset, want := range map[int32]string{0: "1:120 ", 345: "6:30 7:90 ", -90: "0:60 23:60 "} {
		r := compute(t, st, 0, 48*hour, func(r *report.Request) { r.UTCOffsetMinutes = offset })
		var got strings.Builder
		for _, h := range r.HoursOfDay {
			if h.Load.SlotTimeMs > 0 {
				fmt.Fprintf(&got, "%d:%d ", h.Hour, h.Load.SlotTimeMs/minute)
			}
			if mean := float64(h.Load.SlotTimeMs) / float64(2*hour); h.Load.MeanSlots != mean {
				t.Errorf("offset %d, hour %d: %v slots on average, want %v", offset, h.Hour, h.Load.MeanSlots, mean)
			}
		}
		if got.String() != want || (r.Hours[0].SinceMs+int64(offset)*minute)%hour != 0 {
			t.Errorf("offset %d: minutes by hour are %q, want %q; the first hour begins at %d", offset, got.String(), want, r.Hours[0].SinceMs)
		}
	}
}

func TestWaitForConcurrencyKeyDoesNotCount(t *testing.T) {
	deploy := func(s *pb.JobSpec) { s.Concurrency = &pb.Concurrency{Key: "deploy", Most: 1} }
	st := play(t,
		job{submitted: 1, change: deploy, runs: ran("w0", 1, 30*minute, ok)},
		job{client: "ada", submitted: minute, change: deploy, runs: ran("w0", 32*minute, 0, 0)},
		job{client: "bob", submitted: minute, change: deploy})
	r := compute(t, st, 31*minute, hour)
	checkEqual(t, "a wait for the key and then a worker", r.Clients[0].Waits, waits(1, 0, 2, 2))
	checkEqual(t, "a wait for the key", r.Clients[1].Waits, waits(1, 1, 0, 0))
}

func TestPeriodBeginsWhereJobsAreComplete(t *testing.T) {
	st := play(t,
		job{submitted: 1, runs: ran("w0", 1, hour, ok)},
		job{submitted: 2, runs: ran("w0", 2, 3*hour, ok)},
		job{submitted: 3, runs: ran("w0", 3, 2*hour, ok)})
	check := func(since, wantSince int64, wantShortened bool) {
		t.Helper()
		if r := compute(t, st, since, 5*hour); r.SinceMs != midnight+wantSince || r.Shortened != wantShortened {
			t.Errorf("since %d: the period begins at %d, shortened: %v", since, r.SinceMs-midnight, r.Shortened)
		}
	}
	check(-24*hour, 0, false) // the pool is younger than the requested period
	fsmtest.Apply(t, st, fsmtest.At(midnight+4*hour, fsmtest.Trim(1)))
	check(0, 2*hour, true)
	check(150*minute, 150*minute, false)
}

func TestRestoreAddsNoSlotTimeOrWorkerError(t *testing.T) {
	st := play(t, job{submitted: 1, runs: ran("w0", minute, 0, 0)})
	var snapshot bytes.Buffer
	_, err := st.WriteTo(&snapshot)
	testenv.Must(t, err)
	stage := &pb.Command{Op: &pb.Command_StageSnapshot{StageSnapshot: &pb.StageSnapshot{Upload: 1, Data: snapshot.Bytes()}}}
	restore := &pb.Command{Op: &pb.Command_RestoreSnapshot{RestoreSnapshot: &pb.RestoreSnapshot{Upload: 1, Parts: 1}}}
	fsmtest.Apply(t, st, fsmtest.At(midnight+24*hour, stage))
	fsmtest.Apply(t, st, restore)
	r := compute(t, st, 0, 25*hour)
	if w := r.Workers[0]; r.Load.SlotTimeMs != 0 || w.WorkerErrors != 0 {
		t.Errorf("a day after the snapshot, the load is %v and the worker %v", r.Load, w)
	}
}

func TestEmptyPoolHasAReport(t *testing.T) {
	if r := compute(t, play(t), -hour, 0); r.Jobs != 0 || r.Shortened || len(r.Hours) != 1 {
		t.Errorf("got %v", r)
	}
}

func TestFlakyNeedsTheSameBuild(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*pb.JobSpec) // applied to the spec of the job that succeeds
		flaky  int64
	}{
		"nothing":   {nil, 1},
		"its place": {func(s *pb.JobSpec) { s.Priority, s.Urgent, s.CacheHint, s.KeepFailedMs = 5, true, "other", hour }, 1},
		"commit":    {func(s *pb.JobSpec) { s.Git.Commits = []string{"decaf"} }, 0},
		"merge":     {func(s *pb.JobSpec) { s.Git.Commits = append(s.Git.Commits, "decaf") }, 0},
		"upload":    {func(s *pb.JobSpec) { s.Upload = "other" }, 0},
		"inputs":    {func(s *pb.JobSpec) { s.Inputs = []uint64{7} }, 0},
		"command":   {func(s *pb.JobSpec) { s.GetSandbox().Command.Argv = []string{"true"} }, 0},
		"image":     {func(s *pb.JobSpec) { s.GetSandbox().Image = "golang:1.27" }, 0},
		"variables": {func(s *pb.JobSpec) { s.GetSandbox().Command.Env = []*pb.EnvVar{{Name: "A", Value: "1"}} }, 0},
		"labels":    {func(s *pb.JobSpec) { s.Labels = []*pb.Label{{Name: "os", Value: "linux"}} }, 0},
		"memory":    {func(s *pb.JobSpec) { s.Limits = &pb.Limits{MemoryBytes: 1 << 30} }, 0},
		"a shell":   {func(s *pb.JobSpec) { s.Reopens = 1 }, 0},
	} {
		st := play(t, job{name: "test", submitted: 1, runs: ran("w0", 1, 2, failed)}, job{
			name:      "test",
			submitted: 3,
			change:    c.change,
			runs:      ran("w0", 3, 4, ok),
		})
		if got := compute(t, st, 0, hour).FlakyNameCount; got != c.flaky {
			t.Errorf("with a change of %s, %d names are flaky, want %d", name, got, c.flaky)
		}
	}
}

func TestFlakyIgnoresTheOrderOfVariables(t *testing.T) {
	withVariables := func(first, second string) func(*pb.JobSpec) {
		return func(s *pb.JobSpec) { s.GetSandbox().Command.Env = []*pb.EnvVar{{Name: first}, {Name: second}} }
	}
	st := play(t, job{name: "test", submitted: 1, change: withVariables("A", "B"), runs: ran("w0", 1, 2, failed)},
		job{name: "test", submitted: 3, change: withVariables("B", "A"), runs: ran("w0", 3, 4, ok)})
	if got := compute(t, st, 0, hour).FlakyNameCount; got != 1 {
		t.Errorf("%d names are flaky, want 1", got)
	}
}

func TestFlakyNeedsTheBuildsOwnFailure(t *testing.T) {
	retried := func(s *pb.JobSpec) { s.RetryExitCodes = []int32{1} }
	for name, c := range map[string]struct {
		first job // an identical job succeeds later
		flaky int64
	}{
		"timed out":      {job{runs: ran("w0", 1, 9, timedOut)}, 1},
		"retried":        {job{change: retried, runs: ran("w0", 1, 9, failed)}, 1},
		"worker error":   {job{runs: ran("w0", 1, 9, broken)}, 0},
		"worker lost":    {job{runs: ran("w0", 1, 9, lost)}, 0},
		"evicted":        {job{runs: ran("w0", 1, 9, evicted)}, 0},
		"cancelled":      {job{cancelled: 5, runs: ran("w0", 1, 9, cancelled)}, 0},
		"died of cancel": {job{cancelled: 5, runs: ran("w0", 1, 9, failed)}, 0},
		"full machine":   {job{runs: []run{{worker: "w0", from: 1, to: 9, outcome: failed, kill: pb.MemoryKill_MEMORY_KILL_MACHINE}}}, 0},
		"weir exec":      {job{change: func(s *pb.JobSpec) { s.Streams = true }, runs: ran("w0", 1, 9, failed)}, 0},
		"workspace":      {job{change: func(s *pb.JobSpec) { s.Workspace = &pb.Workspace{} }, runs: ran("w0", 1, 9, failed)}, 0},
	} {
		st := play(t, c.first, job{submitted: 10, change: c.first.change, runs: ran("w1", 10, 20, ok)})
		if got := compute(t, st, 0, hour).FlakyNameCount; got != c.flaky {
			t.Errorf("%s: %d names are flaky, want %d", name, got, c.flaky)
		}
	}
}

// busyPool returns jobs of 30 names on 20 workers. w1 takes 1.6 times as long as the others, and w2
// fails five times as often. w3 gets only the jobs that take longest and fail most on every worker,
// so w3 must not stand out.
func busyPool() (jobs []job) {
	random := rand.New(rand.NewPCG(1, 2))
	for n := range int64(3000) {
		worker, name := random.IntN(20), random.IntN(30)
		if worker == 3 {
			name = 0
		}
		took, failureRate := float64(minute)*(1+float64(name%7))*(0.8+0.4*random.Float64()), 0.05
		if name == 0 {
			took, failureRate = 10*took, 0.5
		}
		if worker == 1 {
			took *= 1.6
		}
		if worker == 2 {
			failureRate *= 5
		}
		outcome := ok
		if random.Float64() < failureRate {
			outcome = failed
		}
		start := 6000*n + random.Int64N(minute)
		jobs = append(jobs, job{
			name: fmt.Sprint("name ", name), submitted: 6000 * n, change: withSource(n, "make"),
			runs: []run{{worker: fmt.Sprint("w", worker), from: start, to: start + int64(took), outcome: outcome, memory: 1 << 28}},
		})
	}
	return jobs
}

func withSource(commit int64, script string) func(*pb.JobSpec) {
	return func(s *pb.JobSpec) {
		s.Git.Commits = []string{fmt.Sprintf("%040x", commit)}
		s.GetSandbox().Command = &pb.CommandJob{Argv: []string{"sh", "-c", script}, Env: []*pb.EnvVar{{Name: "CI", Value: "true"}}}
	}
}

func TestOnlyBadWorkersStandOut(t *testing.T) {
	r := compute(t, play(t, busyPool()...), 0, 24*hour)
	for _, w := range r.Workers {
		if w.Slower != (w.Worker == "w1") || w.FailsMore != (w.Worker == "w2") {
			t.Errorf("wrong verdict: %v", w)
		}
	}
	if failing, slow := r.Workers[0], r.Workers[1]; failing.Worker != "w2" || slow.TimeRatio < 1.5 || slow.TimeRatio > 1.7 {
		t.Errorf("the first workers are %v and %v", failing, slow)
	}
}

func TestFewRunsConvictNoWorker(t *testing.T) {
	r := compute(t, play(t,
		job{submitted: 1, runs: ran("w0", 1, minute, ok)}, job{submitted: 1, runs: ran("w0", 1, minute, ok)},
		job{submitted: 1, runs: ran("w1", 1, 9*minute, ok)}, job{submitted: 1, runs: ran("w1", 1, minute, failed)}), 0, hour)
	if w := r.Workers[1]; w.Slower || w.FailsMore || w.TimedRuns != 1 || w.TimeRatio < 8.9 {
		t.Errorf("got %v", w)
	}
}

// The reported load of each hour equals a brute-force count of the slots in use at every minute.
func TestLoadAgreesWithCounting(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	var jobs []job
	var inUse [24 * 60]int64
	for range 300 {
		from, length, slots := random.Int64N(20*60), random.Int64N(150), 1+random.Uint32N(4)
		jobs = append(jobs, job{submitted: from * minute, change: withSlots(slots), runs: ran("w0", from*minute, (from+length)*minute, ok)})
		for at := from; at < from+length; at++ {
			inUse[at] += int64(slots)
		}
	}
	const since = 200
	for i, h := range compute(t, play(t, jobs...), since*minute, 24*hour).Hours {
		minutes := inUse[max(since, (3+i)*60) : (4+i)*60]
		var sum int64
		for _, slots := range minutes {
			sum += slots
		}
		if h.Load.SlotTimeMs != sum*minute || h.Load.PeakSlots != slices.Max(minutes) {
			t.Errorf("hour %d: got %v, want %d slot minutes and a peak of %d", 3+i, h.Load, sum, slices.Max(minutes))
		}
	}
}

func TestLongestReportIsSmall(t *testing.T) {
	var jobs []job
	for n := range int64(366 * 24) { // Each job has its own command, and so counts as a separate name.
		jobs = append(jobs, job{submitted: n * hour, change: withSource(n, fmt.Sprint("test ", n)), runs: ran("w0", n*hour+minute, (n+1)*hour, ok)})
	}
	r := compute(t, play(t, jobs...), 0, 366*24*hour)
	if len(r.Hours) != len(jobs) || len(r.NamesByTime) != 50 || r.NameCount != int64(len(jobs)) || proto.Size(r) > 1<<20 {
		t.Errorf("%d hours, %d of %d names, %d bytes", len(r.Hours), len(r.NamesByTime), r.NameCount, proto.Size(r))
	}
}

func TestReportEndsWithItsContext(t *testing.T) {
	st := play(t, morning()...)
	pool, _ := st.Pool("linux")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	req := report.Request{Pool: pool, Now: midnight + hour, Sees: func(*fsm.Job) bool { return true }}
	if _, err := report.Compute(ctx, st, req); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
