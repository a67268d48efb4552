package report_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/report"
)

const (
	minute = int64(60_000)
	hour   = 60 * minute

	ok        = pb.OutcomeKind_OUTCOME_SUCCEEDED
	failed    = pb.OutcomeKind_OUTCOME_FAILED
	timedOut  = pb.OutcomeKind_OUTCOME_TIMED_OUT
	cancelled = pb.OutcomeKind_OUTCOME_CANCELLED
	broken    = pb.OutcomeKind_OUTCOME_WORKER_ERROR
	lost      = pb.OutcomeKind_OUTCOME_WORKER_LOST
	evicted   = pb.OutcomeKind_OUTCOME_EVICTED
)

// midnight is when every workload begins. All other times in these tests count from it.
var midnight = time.Date(2026, time.March, 2, 0, 0, 0, 0, time.UTC).UnixMilli()

// job describes the life of a job.
type job struct {
	client, pool, name string // default: ci in pool linux
	submitted          int64
	cancelled          int64 // 0: never
	change             func(*pb.JobSpec)
	runs               []run
}

// run is an attempt. Without an outcome, it never ends.
type run struct {
	worker   string
	from, to int64
	outcome  pb.OutcomeKind
	memory   int64
	kill     pb.MemoryKill
	reserved uint32 // slots reserved for the attempt
	message  string

	lacksAccess bool // it ends before its command, for lack of access to a server
}

// step is a command of a workload, which may need the results of earlier ones.
type step struct {
	at      int64
	command func() *pb.Command
	result  *fsm.Result
}

// play applies a workload to a new state. Client ci has the rate 3, and ada and bob have 1.
func play(t testing.TB, jobs ...job) *fsm.State {
	t.Helper()
	level := &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}}
	st := fsmtest.State(t, fsmtest.At(midnight, level), fsmtest.AddClient("ci", 3), fsmtest.AddClient("ada", 1), fsmtest.AddClient("bob", 1))
	for _, pool := range []string{"linux", "arm"} {
		fsmtest.Apply(t, st, fsmtest.CreatePool(pool, &pb.PoolConfig{KeepJobs: 2}))
		for n := range 20 {
			register := fsmtest.RegisterWorker(pool, fmt.Sprint("w", n), fsm.MaxSlots)
			register.GetRegisterWorker().Resources = &pb.WorkerResources{MemoryBytes: fsm.MaxSlots << 30}
			fsmtest.Apply(t, st, register)
		}
	}
	var steps []step
	for _, j := range jobs {
		steps = append(steps, j.listSteps(t)...)
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	for _, s := range steps {
		*s.result = fsmtest.Apply(t, st, fsmtest.At(midnight+s.at, s.command()))
	}
	return st
}

func (j job) listSteps(t testing.TB) []step {
	t.Helper()
	pool, submit, submitted := cmp.Or(j.pool, "linux"), j.submitCommand(t), new(fsm.Result)
	steps := []step{{j.submitted, func() *pb.Command { return submit }, submitted}}
	if j.cancelled != 0 {
		steps = append(steps, step{j.cancelled, func() *pb.Command { return fsmtest.Cancel(submitted.Job, "superseded") }, new(fsm.Result)})
	}
	for _, r := range j.runs {
		granted := new(fsm.Result)
		steps = append(steps, step{r.from, func() *pb.Command { return r.grantCommand(submitted.Job) }, granted})
		if r.outcome != 0 {
			steps = append(steps, step{r.to, func() *pb.Command { return r.endCommand(pool, granted.Lease) }, new(fsm.Result)})
		}
	}
	return steps
}

func (j job) submitCommand(t testing.TB) *pb.Command {
	t.Helper()
	spec := &pb.JobSpec{
		Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: "golang:1.26", Command: &pb.CommandJob{Argv: []string{"make", "test"}}}},
		Git:  &pb.GitContext{Url: "https://git.example.org/acme/api.git", Commits: []string{"c0ffee"}},
	}
	if j.change != nil {
		j.change(spec)
	}
	data, err := proto.Marshal(spec)
	testenv.Must(t, err)
	return fsmtest.Submit(cmp.Or(j.client, "ci"), cmp.Or(j.pool, "linux"), "", func(c *pb.SubmitJob) {
		c.Spec, c.SpecSha256, c.About = data, fsmtest.Sum(string(data)), &pb.JobAbout{Name: j.name}
		c.Slots, c.Concurrency, c.RetryExitCodes, c.CacheHint = spec.Slots, spec.Concurrency, spec.RetryExitCodes, spec.CacheHint
	})
}

func (r run) grantCommand(id fsm.JobID) *pb.Command {
	c := fsmtest.Grant(id, r.worker)
	c.GetGrantLease().LeashMs = minute
	if r.reserved > 0 {
		c.GetGrantLease().Reservation = &pb.Reservation{Slots: r.reserved, MemoryBytes: int64(r.reserved) << 30}
	}
	return c
}

func (r run) endCommand(pool string, lease fsm.LeaseID) *pb.Command {
	if r.outcome == lost || r.outcome == evicted {
		return fsmtest.Expire(lease, r.outcome, "")
	}
	c := fsmtest.Finish(lease, fsmtest.Holder(pool, r.worker), r.outcome)
	out := c.GetFinishAttempt().Outcome
	out.Usage, out.MemoryKill = &pb.Usage{PeakMemoryBytes: r.memory}, r.kill
	out.Message = r.message
	out.Phases = []*pb.Phase{{Name: "fetching", DurationMs: 1}, {Name: "running", DurationMs: r.to - r.from}}
	if r.outcome == failed {
		out.ExitCode = 1
	}
	if r.lacksAccess {
		out.Command = pb.CommandState_COMMAND_STATE_NOT_STARTED
		out.MachineFault = pb.MachineFault_MACHINE_FAULT_NO_ACCESS
		c.GetFinishAttempt().Facts = &pb.FinishFacts{}
	}
	return c
}

// ran returns a single attempt.
func ran(worker string, from, to int64, outcome pb.OutcomeKind) []run {
	return []run{{worker: worker, from: from, to: to, outcome: outcome}}
}

// compute returns an operator's report on pool linux.
func compute(t testing.TB, st *fsm.State, since, now int64, change ...func(*report.Request)) *pb.PoolReport {
	t.Helper()
	pool, _ := st.Pool("linux")
	req := report.Request{Pool: pool, Since: midnight + since, Now: midnight + now, Sees: func(*fsm.Job) bool { return true }, WithShares: true}
	for _, f := range change {
		f(&req)
	}
	r, err := report.Compute(t.Context(), st, req)
	testenv.Must(t, err)
	return r
}

func checkEqual(t *testing.T, what string, got, want proto.Message) {
	t.Helper()
	if !proto.Equal(got, want) {
		t.Errorf("%s:\n got %v\nwant %v", what, prototext.MarshalOptions{}.Format(got), prototext.MarshalOptions{}.Format(want))
	}
}
