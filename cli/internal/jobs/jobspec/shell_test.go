package jobspec

import (
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

func TestOfferShellOnlyWhereItWorks(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	running := func(j *pb.Job) { j.State, j.Outcome = pb.JobState_JOB_STATE_RUNNING, nil }
	for name, c := range map[string]struct {
		change func(*pb.Job, *pb.PoolConfig)
		want   string
	}{
		"failed":        {func(*pb.Job, *pb.PoolConfig) {}, "with its source"},
		"kept":          {func(j *pb.Job, _ *pb.PoolConfig) { j.Spec.KeepFailedMs = 30 * time.Hour.Milliseconds() }, "in its directory"},
		"expired":       {func(j *pb.Job, _ *pb.PoolConfig) { j.Spec.KeepFailedMs = 1000 }, "with its source"},
		"allowed":       {func(j *pb.Job, _ *pb.PoolConfig) { running(j); j.Spec.AllowShell = true }, "in the running job"},
		"not allowed":   {func(j *pb.Job, _ *pb.PoolConfig) { running(j) }, ""},
		"never started": {func(j *pb.Job, _ *pb.PoolConfig) { j.Outcome.ExitCode = 0 }, ""},
		"crashed":       {func(j *pb.Job, _ *pb.PoolConfig) { j.Outcome.ExitCode, j.Outcome.Signal = 0, "SIGSEGV" }, "with its source"},
		"old upload":    {func(j *pb.Job, _ *pb.PoolConfig) { j.Spec.Upload = "digest" }, ""},
		"a Dockerfile":  {func(j *pb.Job, _ *pb.PoolConfig) { j.Spec.Kind = &pb.JobSpec_Docker{} }, ""},
		"no terminals":  {func(_ *pb.Job, p *pb.PoolConfig) { p.Terminals = pb.Switch_SWITCH_OFF }, ""},
		"older cluster": {func(_ *pb.Job, p *pb.PoolConfig) { p.Reset() }, ""},
	} {
		job := &pb.Job{Id: 42, State: pb.JobState_JOB_STATE_SETTLED, SettledMs: now.Add(-25 * time.Hour).UnixMilli(), Attempts: []*pb.Attempt{{}},
			Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 1}, Spec: &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{}}}}
		pool := &pb.Pool{Effective: &pb.PoolConfig{Terminals: pb.Switch_SWITCH_ON}}
		c.change(job, pool.Effective)
		offer := OfferShell(job, now, func() (*pb.Pool, error) { return pool, nil })
		if (offer == nil) != (c.want == "") || (offer != nil && (offer.Command != "weir shell 42" || !strings.Contains(offer.What, c.want))) {
			t.Errorf("%s: offer %v, want %q", name, offer, c.want)
		}
	}
}
