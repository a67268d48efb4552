//go:build linux

package workerd

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// lackingScript is an executor that would run any job, although it cannot enforce some features.
type lackingScript struct{ *script }

func (lackingScript) MissingFeatures() executor.Missing {
	return executor.Missing{jobkind.ConcurrencyKey: "daemons escape", jobkind.Limits: "no cgroups", jobkind.Secrets: "no tmpfs"}
}

// The worker refuses a job that needs a missing feature. A node of an earlier release may grant
// such a job, since it ignores the worker's list of missing features.
func TestJobThatNeedsAMissingFeatureIsRefused(t *testing.T) {
	b := newFixture(t)
	b.build = func(Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"command": lackingScript{b.script}}, nil
	}
	b.start()
	lease := uint64(1)
	for why, spec := range map[string]*pb.JobSpec{
		"daemons escape": {Concurrency: &pb.Concurrency{}},
		"no cgroups":     {Limits: &pb.Limits{Pids: 10}},
		"no tmpfs":       {Sealed: &pb.SealedSecrets{}},
	} {
		spec.Kind = &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"ok"}}}
		b.grantSpec(lease, spec)
		if o := b.result(lease); o.Kind != pb.OutcomeKind_OUTCOME_WORKER_ERROR || !strings.Contains(o.Message, why) {
			t.Errorf("%s: outcome %v", why, o)
		}
		b.ack(lease)
		lease++
	}
	b.grant(lease, "ok")
	b.runs(lease) // none of the refused jobs has run before this one
}
