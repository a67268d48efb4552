//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/testsupport/jobdirtest"
)

// builder runs builds that write a few lines. Their arguments say how long they take, and whether they
// fail. A tenth of that time passes before the start, as for a checkout, and a third after the exit, as
// for saving caches. A job without an upload also asks the git server.
type builder struct {
	account *buildAccount
	visits  *visitAccount
	git     *gitAccess
	unready *atomic.Bool
	on      *endpoint
	area    *jobdirtest.Area
	grace   time.Duration // how long a hanging build ignores its cancellation
}

// Unready implements executor.Dependent.
func (b builder) Unready() string {
	if b.unready.Load() {
		return "its daemon is away"
	}
	return ""
}

// linesOfBuild returns what the build of a lease writes.
func linesOfBuild(lease uint64) (lines []string) {
	for i := range 4 {
		lines = append(lines, fmt.Sprintf("lease %d, line %d\n", lease, i))
	}
	return lines
}

func (b builder) Run(ctx context.Context, task executor.Task, out io.Writer) (*pb.Outcome, error) {
	takes, err := time.ParseDuration(task.Spec.GetCommand().Argv[0])
	must(err)
	defer b.visits.beginVisit(task, b.on)()
	task.Progress.ReportPreparing()
	if retry.Sleep(ctx, takes/10) != nil {
		return executor.Ended(ctx)
	}
	if task.Spec.Workspace != nil { // only the waits of steps are simulated, and not their files
		return b.runCommand(ctx, task, takes, out)
	}
	if task.Spec.Upload == "" {
		err := b.fetchSource(ctx, task, out)
		if ctx.Err() != nil {
			return executor.Ended(ctx)
		}
		if err != nil {
			return executor.BlameJob(nil, err)
		}
		return b.runCommand(ctx, task, takes, out)
	}
	return b.area.Run(ctx, task, out, func(checkout string) (*pb.Outcome, error) {
		if !b.on.isDead() {
			b.checkCheckout(task, checkout)
		}
		writeOutputs(task, checkout)
		return b.runCommand(ctx, task, takes, out)
	})
}

func (b builder) runCommand(ctx context.Context, task executor.Task, takes time.Duration, out io.Writer) (*pb.Outcome, error) {
	argv := task.Spec.GetCommand().Argv
	hangs := slices.Contains(argv, hangArgument) && b.account.findBuilder(task.Job) == nil && !b.account.isRestoring.Load()
	if hangs {
		takes = time.Hour
	}
	if b.on.isDead() {
		return nil, context.Canceled
	}
	task.Progress.ReportStart()
	b.account.recordStart(task, b.on)
	if err := writeBuildLines(ctx, task.Lease, takes, out); err != nil {
		if hangs {
			awaitSignal(task.Kill, time.Now().Add(b.grace))
		}
		b.account.recordEnd(task.Lease, pb.OutcomeKind_OUTCOME_UNSPECIFIED)
		if ctx.Err() != nil {
			return executor.Ended(ctx)
		}
		return nil, err
	}
	outcome := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}
	if slices.Contains(argv, failArgument) {
		outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 1}
	}
	b.account.recordEnd(task.Lease, outcome.Kind)
	task.ReportExit(outcome)
	b.account.noteRecorded(task.Lease)
	_ = retry.Sleep(ctx, takes/3) // a stop only cuts this work short
	return outcome, nil
}

const (
	failArgument = "fail" // makes a build fail
	hangArgument = "hang" // makes a job's first build run until it is stopped
)

func newHangingSpec(hasKey bool) *pb.JobSpec {
	spec := newSpec(10*time.Millisecond, hasKey)
	spec.GetCommand().Argv = append(spec.GetCommand().Argv, hangArgument)
	return spec
}

func writeBuildLines(ctx context.Context, lease uint64, takes time.Duration, out io.Writer) error {
	lines := linesOfBuild(lease)
	for _, line := range lines {
		if _, err := io.WriteString(out, line); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, takes/time.Duration(len(lines))); err != nil {
			return err
		}
	}
	return nil
}
