package treesync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"time"

	"github.com/weirbuild/weir/cli/internal/attach"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// addStepToSpec is AddToSpec for a step of a CI job, which continues where the earlier steps have run, or not at all.
func (o *WorkspaceOptions) addStepToSpec(ctx context.Context, run *attach.Job, files *FileOptions, pool string, isFresh bool) error {
	spec := run.Request.Spec
	if !files.pool.TakesWorkspaceSteps {
		return errors.New("weir exec inside CI needs a cluster with feature level 23: upgrade the nodes and workers, " +
			"or add --ci none, with which a step may find another CI job's files, or none")
	}
	request, err := run.State.BeginStep(ctx, files.CIJob, pool, spec, isFresh)
	if errors.Is(err, upload.ErrOtherSetting) {
		return fmt.Errorf("this step has not started: %w, so it would lack their files; if it needs none of them, add --fresh", err)
	} else if err != nil {
		return fmt.Errorf("record the step in .git/weir-workspace, so that the next one finds its files: %w", err)
	}
	files.sent.IsStep = true
	files.isSecretStep = len(run.Secrets) > 0 && !o.NoWriteBack
	request.WriteBack = !o.NoWriteBack
	spec.Workspace = request
	if changed := files.sent.ListChangedArtifacts(ctx, jobkind.IdentifyWorkspace(spec)); len(changed) > 0 {
		return fmt.Errorf("this step has not started: the runner has changed %s, which git ignores, so the step would find an older "+
			"version; add --include to send the new one, or delete the runner's", ui.ListNames(changed))
	}
	if run.State.PreviousCommand() > 0 {
		spec.KeptOn = request.LastWorker
		spec.WaitLimitMs = limitWaitOfStep(spec.WaitLimitMs, files.pool, run.State.LastStepEnded())
	}
	return nil
}

// limitWaitOfStep returns a later step's wait limit, which ends when its workspace expires. asked is 0 without --wait-limit.
func limitWaitOfStep(asked int64, pool *pb.Pool, lastEnded time.Time) int64 {
	const leastWait = 10 * time.Second // enough to ask the worker, whose clock decides
	left := jobkind.StepWorkspaceTimeout
	if !lastEnded.IsZero() {
		left = min(left, max(left-time.Since(lastEnded), leastWait))
	}
	limit := left.Milliseconds()
	for _, other := range []int64{asked, pool.Effective.GetWaitLimitMs()} {
		if other > 0 {
			limit = min(limit, other)
		}
	}
	return limit
}

// findMissedArtifacts returns a stepLoss.problem if a tracked file differs from its artifact after the download. A step
// with a secret has no other way to bring that change back.
func (o *FileOptions) findMissedArtifacts(ctx context.Context, cl *client.Client, job uint64) string {
	missed, err := o.listMissedArtifacts(ctx, cl, job)
	switch {
	case err != nil:
		return "weir cannot tell whether it has changed tracked files: " + cmdenv.ErrorMessage(err)
	case len(missed) > 0:
		return "the download has not brought its versions of these tracked files into the checkout: " + ui.ListNames(missed)
	}
	return ""
}

func (o *FileOptions) listMissedArtifacts(ctx context.Context, cl *client.Client, job uint64) (missed []string, err error) {
	isTracked, err := listTracked(ctx, o.Upload)
	if err != nil {
		return nil, err
	}
	reader, err := cl.OpenArtifacts(ctx, job)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(o.Tree.Root)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	disk := tree.NewCursor(root)
	defer disk.Close()
	isWanted := func(name string) bool { return isTracked[path.Join(o.Tree.jobDir, name)] }
	err = reader.ReadFiles(ctx, isWanted, func(entry *bundle.Entry, content io.Reader) error {
		name := path.Join(o.Tree.jobDir, entry.Name)
		digest, _, err := tree.DigestContent(content)
		isAsSent := o.sent.FindSent(name) != nil && o.sent.FindSent(name).Digest == digest
		if local, _, localErr := disk.Describe(name); !isAsSent && (localErr != nil || local.Digest != digest) {
			missed = append(missed, name)
		}
		return err
	})
	return missed, err
}
