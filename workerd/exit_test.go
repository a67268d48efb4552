//go:build linux

package workerd

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/journal"
)

// lingering is an executor whose command exits at once. It then works until the attempt is stopped.
type lingering struct {
	exit    *pb.Outcome // nil: the command does not start
	started chan<- uint64
}

func (e lingering) Run(ctx context.Context, t executor.Task, _ io.Writer) (*pb.Outcome, error) {
	if e.exit == nil {
		t.Progress.ReportPreparing()
	}
	t.ReportExit(e.exit)
	e.started <- t.Lease
	<-ctx.Done()
	return executor.Ended(ctx)
}

// resultAfterRestart returns what a worker would report if it were killed now and started again.
func (b *fixture) resultAfterRestart(lease uint64) *pb.Outcome {
	b.t.Helper()
	data, err := os.ReadFile(filepath.Join(b.dir, "state", "journal"))
	testenv.Must(b.t, err)
	dir := b.t.TempDir()
	testenv.Must(b.t, os.WriteFile(filepath.Join(dir, "journal"), data, 0o600))
	copied, err := journal.Open(dir, journal.Options{Logger: hclog.NewNullLogger()})
	testenv.Must(b.t, err)
	defer copied.Close()
	return copied.Result(lease)
}

func TestExitSurvivesRestartStopAndEviction(t *testing.T) {
	const (
		succeeded = pb.OutcomeKind_OUTCOME_SUCCEEDED
		failed    = pb.OutcomeKind_OUTCOME_FAILED
		restarted = pb.OutcomeKind_OUTCOME_WORKER_RESTARTED
		broke     = pb.OutcomeKind_OUTCOME_WORKER_ERROR
	)
	success, failure := &pb.Outcome{Kind: succeeded}, &pb.Outcome{Kind: failed, ExitCode: 7}
	for name, c := range map[string]struct {
		exit                    *pb.Outcome
		hasArtifacts            bool
		afterRestart, afterStop pb.OutcomeKind
		command                 pb.CommandState
	}{
		"success":     {success, false, succeeded, succeeded, pb.CommandState_COMMAND_STATE_UNSPECIFIED},
		"failure":     {failure, true, failed, failed, pb.CommandState_COMMAND_STATE_FAILED},
		"artifacts":   {success, true, restarted, broke, pb.CommandState_COMMAND_STATE_SUCCEEDED},
		"not started": {nil, false, pb.OutcomeKind_OUTCOME_UNSPECIFIED, broke, pb.CommandState_COMMAND_STATE_NOT_STARTED},
	} {
		for how, interrupt := range map[string]func(*fixture){
			"stop":     func(b *fixture) { b.worker.Stop() },
			"eviction": func(b *fixture) { b.stop(1, pb.StopReason_STOP_FENCED) },
		} {
			t.Run(name+"/"+how, func(t *testing.T) {
				t.Parallel()
				b := newFixture(t)
				b.build = func(Env) (map[string]executor.Executor, error) {
					return map[string]executor.Executor{"command": lingering{c.exit, b.script.started}}, nil
				}
				b.start(func(c *Config) { c.DrainWait = deadline })
				spec := &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"deploy"}}}}
				if c.hasArtifacts {
					spec.Artifacts = []string{"receipt"}
				}
				data, err := proto.Marshal(spec)
				testenv.Must(t, err)
				grant := &pb.Grant{Lease: 1, Job: 1, Attempt: 1, Pool: "p", Spec: data, Files: &pb.GrantFiles{}}
				b.send(&pb.NodeMessage{Grants: []*pb.Grant{grant}})
				b.runs(1)
				if results := (host{b.worker}).Results(); len(results) > 0 {
					t.Errorf("an attempt that has not ended has the result %v", results)
				}
				if o := b.resultAfterRestart(1); o.GetKind() != c.afterRestart || (o != nil && o.Command != c.command) {
					t.Errorf("after a restart, the result is %v", o)
				}
				interrupt(b)
				if o := b.result(1); o.Kind != c.afterStop || o.Command != c.command || o.ExitCode != c.exit.GetExitCode() {
					t.Errorf("the result is %v", o)
				}
				b.ack(1)
			})
		}
	}
}

// The end of a lease may cross its result. If the session then breaks, the result must be sent again.
func TestResultOutlastsTheEndOfItsLease(t *testing.T) {
	b := newFixture(t)
	b.start()
	b.grant(1, "ok")
	b.result(1)
	b.stop(1, pb.StopReason_STOP_FENCED)
	b.heard()
	if exited := b.worker.listExited(); len(exited) != 1 || b.worker.journal.Result(1) == nil {
		t.Errorf("the worker has dropped the result; it announces %v", exited)
	}
	b.ack(1)
}
