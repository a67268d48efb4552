package executor

import (
	"context"
	"io"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
)

// judged runs the build, examines the machine and stores the job's files. Each step records facts, and
// package verdict makes the result of them.
type judged struct{ next Executor }

func (e judged) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	if t.Facts == nil {
		t.Facts = new(verdict.Facts)
	}
	t.Facts.Job = t.DescribeJob()
	if t.Facts.Job.StoresFiles {
		e.runAndStoreFiles(ctx, t, out)
	} else {
		e.runBuild(ctx, t, out)
	}
	return verdict.Judge(*t.Facts)
}

// runBuild records how the build ends. It reports the exit if the executor has not.
func (e judged) runBuild(ctx context.Context, t Task, out io.Writer) {
	outcome, err := e.next.Run(ctx, t, out)
	if t.OnBuildEnd != nil {
		t.OnBuildEnd()
	}
	if err == nil {
		t.ReportExit(outcome)
	}
	t.Facts.Build = verdict.End{Outcome: outcome, Err: err}
	t.Facts.Progress = t.Progress.State()
	t.examineMachine(ctx, out)
}

// DescribeJob returns the facts that are known before the attempt starts.
func (t Task) DescribeJob() verdict.Job {
	return verdict.Job{
		Attempt:           t.Attempt,
		IsAtMostOnce:      t.Spec.GetAtMostOnce(),
		IsDeployment:      t.Spec.GetAtMostOnce() || t.Spec.GetConcurrency().GetKey() != "",
		IsRepeatable:      t.IsRepeatable(),
		StoresFiles:       repeat.StoresFiles(t.Spec),
		RequiresArtifacts: t.Spec.GetRequireArtifacts(),
		Secrets:           t.listMaskedValues(),
	}
}

// IsRepeatable reports whether the cluster is going to run a failed build again if its machine was at fault.
func (t Task) IsRepeatable() bool { return t.MayRepeat && repeat.IsAllowed(t.Spec) }
