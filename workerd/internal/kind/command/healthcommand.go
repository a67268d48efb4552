package command

import (
	"context"
	"errors"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/sidelog"
	"github.com/weirbuild/weir/workerd/internal/health"
)

// killedExitCode is how a shell reports that SIGKILL has ended its command.
const killedExitCode = 128 + 9

// RunHealthCommand runs the operator's health command like a job without a source. If the command
// fails, the error is a *health.CommandError with its last line of output. If it was killed or could
// not be started, it has given no verdict, and the error is of another type.
func (e *Executor) RunHealthCommand(ctx context.Context, program, pool string) error {
	t := executor.Task{Lease: executor.HealthcheckLease, Job: "healthcheck", Attempt: 1, Pool: pool, Spec: &pb.JobSpec{}}
	output := sidelog.NewTail(1)
	o, err := e.RunProgram(ctx, t, executor.Program{Argv: []string{program}, IsOperators: true}, output)
	if err != nil || o.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return err
	}
	if o.MemoryKill != pb.MemoryKill_MEMORY_KILL_UNSPECIFIED || o.Signal == "SIGKILL" || o.ExitCode == killedExitCode {
		return errors.New(o.Message)
	}
	if last := strings.TrimSpace(output.String()); last != "" {
		return &health.CommandError{Reason: last}
	}
	return &health.CommandError{Reason: o.Message}
}
