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
	if onExit := t.OnExit; onExit != nil {
		facts := t.Facts
		t.OnExit = func(exit *pb.Outcome) { onExit(verdict.JudgeExit(*facts, exit)) }
	}
	if t.Facts.Job.StoresFiles || t.Spec.GetCiRun().GetReturnsChanges() {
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

// JudgeEnd returns how the end of a build counts with the flaws that t.Facts has so far. An executor asks this
// before it keeps anything. It still returns the build's own end, which package verdict judges again.
func (t Task) JudgeEnd(outcome *pb.Outcome, err error) verdict.End {
	f := verdict.Facts{Build: verdict.End{Outcome: outcome, Err: err}}
	if t.Facts != nil {
		f.Flaws = t.Facts.Flaws
	}
	return verdict.JudgeEnd(f)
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
