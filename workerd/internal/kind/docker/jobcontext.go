//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/phase"
	"github.com/weirbuild/weir/workerd/internal/source/git"
)

// jobContext is the context of one job, and an engine that builds with it. A job of a batch (see batch.go) uses
// the shared checkout for one build. Any further build needs new file times, and so a checkout of its own.
type jobContext struct {
	Engine
	batches  *batches
	attempt  *jobdir.Attempt
	contents jobdir.Contents

	checkout string // that the next build uses; "": the job has left its batch, and has no other yet
	batch    *batch // nil: the job is in none
	isOwn    bool   // checkout is from PrepareDetached
}

// prepareContext makes a job's checkout, or gets that of a batch. The caller must call releaseCheckout in any case.
func (c *jobContext) prepareContext(ctx context.Context, out io.Writer) error {
	prepareAlone := func() error {
		err := c.attempt.Prepare(ctx, c.contents, out)
		c.checkout = c.attempt.Checkout()
		return err
	}
	key, err := c.findBatchKey(ctx, out)
	if err != nil {
		return err
	}
	if key.checkout == "" {
		return prepareAlone()
	}
	b, isFirst := c.batches.joinBatch(key)
	c.batch = b
	if isFirst {
		err = c.batches.fillBatch(ctx, b, c.attempt, prepareAlone)
	} else {
		err = awaitBatch(ctx, b)
	}
	switch {
	case err != nil:
		return err
	case b.checkout != "" && isFirst:
		c.checkout = b.checkout
		return nil
	case b.checkout != "":
		c.checkout = b.checkout
		commits := strings.Join(c.attempt.Task.Spec.GetGit().GetCommits(), ", merged with ")
		_, err := fmt.Fprintf(out, "Sharing another job's checkout of %s\n", commits)
		return err
	}
	c.batches.leaveBatch(b)
	c.batch = nil
	if isFirst {
		return nil
	}
	return prepareAlone()
}

// findBatchKey proves the job's access to its repository. The key has no checkout if the job must not share one.
func (c *jobContext) findBatchKey(ctx context.Context, out io.Writer) (batchKey, error) {
	t := c.attempt.Task
	if !c.SharesContexts() || !isPlainCommit(t.Spec) {
		return batchKey{}, nil
	}
	found, err := c.attempt.Fingerprint(ctx, []git.Selection{{Path: "."}}, out)
	return batchKey{scope: t.CacheScope, checkout: found.Checkout, dir: c.contents.Dir}, err
}

// isPlainCommit reports whether a job's context has the files of its commits, and nothing else.
func isPlainCommit(spec *pb.JobSpec) bool {
	job := spec.GetDocker()
	hasOtherFiles := len(spec.GetInputs()) > 0 || spec.GetUpload() != "" || job.GetIncludeGit() || job.GetPath() == ""
	return spec.GetGit() != nil && !hasOtherFiles
}

func awaitBatch(ctx context.Context, b *batch) error {
	defer phase.Begin(ctx, phase.CheckingOut)()
	select {
	case <-b.ready:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// findDir returns the real path of the context's directory.
func (c *jobContext) findDir() (string, error) {
	tree, err := jobtree.CheckoutTree(c.checkout, c.contents.Dir)
	return filepath.Join(tree.Root, tree.Dir), err
}

// leaveBatch makes the job's next build use a checkout of its own.
func (c *jobContext) leaveBatch() {
	if c.batch != nil {
		c.batches.leaveBatch(c.batch)
		c.batch = nil
		c.checkout = ""
	}
}

func (c *jobContext) releaseCheckout() {
	c.leaveBatch()
	if c.isOwn {
		c.batches.area.DiscardDetached(c.checkout)
	}
}

// Build implements Engine.
func (c *jobContext) Build(ctx context.Context, r Request, out io.Writer) (err error) {
	if c.batch != nil {
		r.SharedContext = c.batch.name
		err := c.Engine.Build(ctx, r, out)
		c.leaveBatch()
		if !errors.Is(err, errSharedTransfer) {
			return err
		}
		if _, err := fmt.Fprintf(out, "%v; building again with a checkout of this job's own\n", errSharedTransfer); err != nil {
			return err
		}
		r.SharedContext = ""
	}
	if c.checkout == "" {
		if c.checkout, err = c.attempt.PrepareDetached(ctx, c.contents, out); err != nil {
			return err
		}
		c.isOwn = true
	}
	if c.isOwn {
		r.Dockerfile = filepath.Join(c.checkout, r.Job.GetPath())
		if r.Context, err = c.findDir(); err != nil {
			return err
		}
	}
	return c.Engine.Build(ctx, r, out)
}
