package treesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/cli/internal/attach"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// On a plain runner, later steps see what a command has changed: git diff --exit-code fails, and an archive has the
// stamped sources. So a CI step's changes come back, and the step fails if git on the runner would miss one of a
// tracked file, or a commit.

// LockCheckout keeps the steps that run side by side in one checkout from listing it while one of them writes its
// files, which would not be recorded as weir's own yet. how is osfile.Shared for an upload.
func (o *FileOptions) LockCheckout(ctx context.Context, spec *pb.JobSpec, how int) (unlock func()) {
	if spec.CiRun == nil {
		return func() {}
	}
	file := filepath.Join(gitcmd.FindGitDir(o.Tree.Root), "weir-steps")
	unlock, err := osfile.Lock(ctx, file, how, func() error { return nil })
	if err != nil { // without a .git that weir can write to, there is no such record either
		return func() {}
	}
	return unlock
}

// CollectJob is DownloadResult for weir run and weir submit. It also brings back the changes of a CI step. spec is
// that of the request.
func (o *FileOptions) CollectJob(ctx context.Context, e *cmdenv.Env, cl *client.Client, spec *pb.JobSpec, job *pb.Job, result error) error {
	if job == nil {
		return result
	}
	defer o.LockCheckout(ctx, spec, osfile.Exclusive)()
	if !spec.GetCiRun().GetChecksSources() { // not a step, or one with --no-write-back
		return o.DownloadResult(ctx, e, cl, job, result)
	}
	step := job.GetOutcome().GetStepChanges()
	var applied *writeback.Applied
	var err error
	if step.GetAreSent() {
		applied, err = o.writeBackStep(ctx, e, cl, spec, job.Id)
	}
	if applied != nil {
		o.skipDelivered(applied)
	}
	result = o.DownloadResult(ctx, e, cl, job, result)

	loss := stepLoss{problem: ui.Clean(step.GetLoss())}
	switch {
	case err != nil:
		loss = stepLoss{problem: "its changes have not all come back: " + cmdenv.ErrorMessage(err), exitCode: cmdenv.ExitCode(err)}
	case applied != nil:
		if problem := o.finishWriteBack(ctx, applied); loss.problem == "" {
			loss.problem = problem
		}
	case loss.problem == "" && result == nil:
		loss = o.checkChangedSources(ctx, e, job)
	}
	return loss.report(e, spec, result)
}

// writeBackStep applies the changes that a CI step has stored to the working tree.
func (o *FileOptions) writeBackStep(
	ctx context.Context, e *cmdenv.Env, cl *client.Client, spec *pb.JobSpec, job uint64,
) (applied *writeback.Applied, err error) {
	o.sent.IsStep = true
	o.sent.MayBeKey = func(name string) bool { return spec.Sealed != nil || o.isArtifact(name) }
	err = cmdenv.RunTransfer(ctx, "it was interrupted; each file is either complete or as it was", func(ctx context.Context) error {
		reader, err := OpenStepChanges(ctx, cl, job)
		if err != nil {
			return err
		}
		if reader == nil {
			return fmt.Errorf("the cluster does not have them; see weir logs %d", job)
		}
		applied, err = o.sent.WriteBack(ctx, job, reader, writeback.Now())
		for _, line := range attach.DescribeWriteBack(applied) {
			e.PrintStatus("%s", line)
		}
		return err
	})
	return applied, err
}

// skipDelivered leaves those artifacts out of the download that the write-back has already put in their places.
func (o *FileOptions) skipDelivered(applied *writeback.Applied) {
	isDelivered := map[string]bool{}
	for _, name := range slices.Concat(applied.Made, applied.Changed) {
		isDelivered[name] = o.downloadsInPlace
	}
	o.Download.options.Only = func(name string) bool { return !isDelivered[path.Join(o.Tree.jobDir, name)] }
	o.Download.followsWriteBack = o.downloadsInPlace
}

// OpenStepChanges returns the bundle with the changes of a CI step. It returns nil if the job has stored none, or if
// the caller may not read them.
func OpenStepChanges(ctx context.Context, cl *client.Client, job uint64) (*bundle.Reader, error) {
	by := &pb.FindBundleRequest_ArtifactsOf{ArtifactsOf: job}
	fetch, record, err := cl.OpenPieces(ctx, &pb.FindBundleRequest{By: by, WithChanges: true, WithPieces: true})
	if client.Reason(err) == reason.NotFound {
		return nil, nil
	}
	artifacts, changes := bundle.SplitChanges(record.GetManifest())
	if err != nil || changes == nil {
		return nil, err
	}
	return bundle.NewReader(changes, func(ctx context.Context, i int) ([]byte, error) { return fetch(ctx, len(artifacts.Pieces)+i) })
}

// finishWriteBack stages what a CI step has staged. It returns a stepLoss.problem if git lacks one of the step's
// changes of tracked files, and otherwise "". A new file that was skipped is none: shards may all write one report.
func (o *FileOptions) finishWriteBack(ctx context.Context, applied *writeback.Applied) string {
	var skipped []string
	for _, s := range applied.Skipped {
		skipped = append(skipped, s.Name)
	}
	if len(skipped) > 0 {
		isTracked, err := listTracked(ctx, o.Upload)
		if err != nil {
			return "weir cannot tell whether it has changed tracked files: " + ui.Clean(err.Error())
		}
		skipped = slices.DeleteFunc(skipped, func(name string) bool { return !isTracked[name] })
	}
	switch differing, err := o.sent.StageFiles(ctx, applied); {
	case len(skipped) > 0:
		return "its changes of these tracked files could not be written: " + ui.ListNames(skipped)
	case err != nil:
		return "what it has staged could not be staged here: " + ui.Clean(err.Error())
	case len(differing) > 0:
		return "it has staged other content than these files have, and only files come back: " + ui.ListNames(differing)
	}
	return ""
}

// stepLoss says why the runner's checkout is not what a CI step has left.
type stepLoss struct {
	problem  string // continues "the command itself has succeeded, but"; "": nothing is lost
	advice   string // may be empty
	exitCode int    // 0: that of a failed build
}

// report returns the error that weir exits with. result is that of the job and its download. A job that runs at most
// once only gets a warning, so that nobody repeats a deployment.
func (l stepLoss) report(e *cmdenv.Env, spec *pb.JobSpec, result error) error {
	text := "the command itself has succeeded, but " + l.problem
	switch {
	case l.problem == "":
		return result
	case result != nil:
		e.PrintStatus("warning: the checkout is not as the command has left it, since %s", l.problem)
		return result
	case spec.AtMostOnce:
		e.WarnOnRunPage(text)
		return nil
	}
	if l.advice != "" {
		text += "\n" + l.advice
	}
	text += "\nIf no later step checks or uses the changes, add --no-write-back to drop them."
	if e.CI != nil {
		e.CI.Cause = text
	}
	return cmdenv.WithExitCode(cmp.Or(l.exitCode, cmdenv.ExitBuildFailed), errors.New(text))
}
