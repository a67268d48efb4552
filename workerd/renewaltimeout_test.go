//go:build linux

package workerd

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// grantWithKey grants a job that has artifacts and a concurrency key.
func (b *fixture) grantWithKey(lease uint64, what string, leashMs int64) {
	b.t.Helper()
	spec, err := proto.Marshal(&pb.JobSpec{
		Kind:        &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{what}}},
		Artifacts:   []string{"report"},
		Concurrency: &pb.Concurrency{Key: what, Most: 1},
	})
	testenv.Must(b.t, err)
	b.send(&pb.NodeMessage{Grants: []*pb.Grant{{Lease: lease, Job: 100 + lease, Attempt: 1, Pool: "p", Spec: spec, LeashMs: leashMs}}})
}

func TestRenewalTimeoutSparesABuildThatHasEnded(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	b := newFixture(t)
	// The health command holds a failed job between the end of its build and its result, as a slow upload would.
	b.build = func(env Env) (map[string]executor.Executor, error) {
		env.SetHealthCommand(func(ctx context.Context) error {
			select {
			case <-b.script.release:
			case <-ctx.Done():
			}
			return nil
		})
		return scripted(b.script)(env)
	}
	b.start()
	b.grantWithKey(1, "fail", 9000)
	b.runs(1)
	b.grantWithKey(2, "stubborn", 10_000)
	b.runs(2)

	b.cluster.Nodes[0].Cut()
	b.until("the running job is killed", func() bool { return b.worker.journal.Result(2) != nil })
	close(b.script.release)
	b.until("the ended build has a result", func() bool { return b.worker.journal.Result(1) != nil })
	if got := b.worker.journal.Result(1); got.Kind != pb.OutcomeKind_OUTCOME_FAILED {
		t.Errorf("the build that had ended would run again: %v", got)
	}
	if got := b.worker.journal.Result(2); got.Message != executor.ErrUnrenewed.Error() {
		t.Errorf("the build that was running: %v", got)
	}
}
