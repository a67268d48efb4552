//go:build linux

package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// This file lets concurrent jobs share a build context: the directory of files that Docker builds from. Sending a
// large context to BuildKit takes most of the time of a cached build, and BuildKit receives a shared one only once.
//
// Before a build, the context's files get new modification times (contexttimes.go). They must be later than the job's
// start, or make could take an older build's output in a cache mount for up to date. So a job can join the others, a
// batch, only until the first job has made the checkout and is about to set those times. Nothing changes the checkout
// afterwards, and the last job deletes it. Each try of a build needs new times, so a job uses the shared checkout
// for its first try only.
//
// A job's checkout is one of three kinds. "Detached" means outside the directory of the job's attempt, so that
// it is not deleted with that directory. It has nothing to do with git's detached HEAD.
//
//   - Ordinary: the job shares with nobody, and the checkout is in its attempt's directory.
//   - Shared: the checkout is detached and belongs to the batch. jobContext.batch is set.
//   - The job's own detached one, made for further tries after a shared one. jobContext.ownsDetached is set.

// batchKey is equal for jobs that may share a context.
type batchKey struct {
	scope       string // the clients that may share caches with the job
	fingerprint string // equal for jobs whose checkouts have the same files; "": the job must not share
	dir         string // the context's directory within the checkout
}

// batch is a group of jobs that share a context.
type batch struct {
	ready    chan struct{} // closed once the first job has set the checkout, or has given up
	checkout string        // the path of the shared checkout; "": each job goes on by itself
	name     string        // the name under which builds share the context
	members  int           // guarded by batches.mu
}

// batches holds the batches that jobs can still join.
type batches struct {
	area *jobdir.Area
	// ended wakes the goroutine that removes BuildKit's copies of shared contexts. It has a buffer of 1, and
	// gets a value when the last job has left a shared checkout.
	ended chan struct{}

	mu   sync.Mutex
	open map[batchKey]*batch
}

// joinBatch adds a job to the open batch with a key, or to a new one.
func (bs *batches) joinBatch(key batchKey) (b *batch, isFirst bool) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b, ok := bs.open[key]
	if !ok {
		b = &batch{ready: make(chan struct{}), name: sharedContextPrefix + rand.Text()}
		bs.open[key] = b
	}
	b.members++
	return b, !ok
}

// closeBatch lets no further job join the open batch with a key, and returns how many jobs it has.
func (bs *batches) closeBatch(key batchKey) (members int) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	members = bs.open[key].members
	delete(bs.open, key)
	return members
}

// jobContext is the context of one job, and an engine that builds with it.
type jobContext struct {
	Engine
	batches  *batches
	attempt  *jobdir.Attempt
	contents jobdir.Contents

	checkout     string // the path of the checkout that the next build uses; "": the job has none
	batch        *batch // nil: the job is in none
	ownsDetached bool   // the checkout is the job's own detached one, which releaseCheckout deletes
}

// prepareContext makes a job's checkout, or gets that of a batch. The caller must call releaseCheckout in any case.
func (c *jobContext) prepareContext(ctx context.Context, out io.Writer) error {
	key, err := c.findBatchKey(ctx, out)
	if err != nil {
		return err
	}
	if key.fingerprint == "" {
		return c.prepareAlone(ctx, out)
	}
	b, isFirst := c.batches.joinBatch(key)
	c.batch = b
	if isFirst {
		return c.fillBatch(ctx, key, out)
	}
	return c.awaitBatch(ctx, out)
}

// findBatchKey returns the key of the job's batch. The key has no fingerprint if the job must not share a checkout.
// A job gets a fingerprint only if it may read the repository itself, so a batch gives it no files that it could not fetch.
func (c *jobContext) findBatchKey(ctx context.Context, out io.Writer) (batchKey, error) {
	spec := c.attempt.Task.Spec
	job := c.attempt.Task.Spec.GetDocker()
	hasSentFiles := len(spec.GetInputs()) > 0 || spec.GetUpload() != ""
	// Only the plain files of commits are shared. A job without a path has its Dockerfile as text, and the worker
	// writes that into the context.
	hasOtherFiles := hasSentFiles || job.GetIncludeGit() || job.GetPath() == ""
	if !c.SharesContexts() || spec.GetGit() == nil || hasOtherFiles {
		return batchKey{}, nil
	}
	found, err := c.attempt.Fingerprint(ctx, []git.Selection{{Path: "."}}, out)
	return batchKey{scope: c.attempt.Task.CacheScope, fingerprint: found.Checkout, dir: c.contents.Dir}, err
}

// prepareAlone makes an ordinary checkout.
func (c *jobContext) prepareAlone(ctx context.Context, out io.Writer) error {
	c.checkout = c.attempt.Checkout()
	return c.attempt.Prepare(ctx, c.contents, out)
}

// fillBatch makes the first job's checkout. If other jobs have joined by then, it becomes the batch's checkout.
func (c *jobContext) fillBatch(ctx context.Context, key batchKey, out io.Writer) error {
	defer close(c.batch.ready)
	err := c.prepareAlone(ctx, out)
	if members := c.batches.closeBatch(key); err != nil || members == 1 {
		c.batch = nil // it has no checkout that its last job would have to delete
		return err
	}

	// Nobody can join any more, so the new times are later than the start of every job in the batch.
	if _, err := renewContextTimes(ctx, Request{Context: c.attempt.WorkingDir()}); err != nil {
		return err
	}
	c.checkout, err = c.attempt.DetachCheckout()
	c.batch.checkout = c.checkout
	return err
}

// awaitBatch gets the checkout of the batch's first job. If that job has given up, it makes another.
func (c *jobContext) awaitBatch(ctx context.Context, out io.Writer) error {
	endPhase := phase.Begin(ctx, phase.CheckingOut)
	select {
	case <-c.batch.ready:
		endPhase()
	case <-ctx.Done():
		endPhase()
		return context.Cause(ctx)
	}
	if c.batch.checkout == "" {
		c.leaveBatch()
		return c.prepareAlone(ctx, out)
	}
	c.checkout = c.batch.checkout
	commits := strings.Join(c.attempt.Task.Spec.GetGit().GetCommits(), ", merged with ")
	_, err := fmt.Fprintf(out, "Sharing another job's checkout of %s\n", commits)
	return err
}

// leaveBatch makes the job's next build use a checkout of its own. The last job deletes the shared one.
func (c *jobContext) leaveBatch() {
	b := c.batch
	if b == nil {
		return
	}
	c.batch = nil
	c.checkout = ""
	c.batches.mu.Lock()
	b.members--
	isLast := b.members == 0
	c.batches.mu.Unlock()
	if isLast && b.checkout != "" {
		c.batches.area.DiscardDetached(b.checkout)
		syncs.Wake(c.batches.ended)
	}
}

// releaseCheckout gives up a detached checkout. An ordinary one is deleted with the attempt's directory.
func (c *jobContext) releaseCheckout() {
	c.leaveBatch()
	if c.ownsDetached {
		c.batches.area.DiscardDetached(c.checkout)
	}
}

// findDir returns the real path of the context's directory.
func (c *jobContext) findDir() (string, error) {
	tree, err := jobtree.CheckoutTree(c.checkout, c.contents.Dir)
	return filepath.Join(tree.Root, tree.Dir), err
}

// Build implements Engine.
func (c *jobContext) Build(ctx context.Context, r Request, out io.Writer) (err error) {
	// Use a shared checkout for this one try. Go on only if its transfer has broken off, as it may when the job
	// that was sending it is killed.
	if c.batch != nil {
		shared := r
		shared.SharedContext = c.batch.name
		err := c.Engine.Build(ctx, shared, out)
		c.leaveBatch()
		if !errors.Is(err, errSharedTransfer) {
			return err
		}
		if _, err := fmt.Fprintf(out, "%v; building again with a checkout of this job's own\n", err); err != nil {
			return err
		}
	}

	// A job that has left its batch needs a checkout of its own.
	if c.checkout == "" {
		if c.checkout, err = c.attempt.PrepareDetached(ctx, c.contents, out); err != nil {
			return err
		}
		c.ownsDetached = true
	}

	// r has the paths of the job's first checkout, so point it at the new one.
	if c.ownsDetached {
		r.Dockerfile = filepath.Join(c.checkout, r.Job.GetPath())
		if r.Context, err = c.findDir(); err != nil {
			return err
		}
	}
	return c.Engine.Build(ctx, r, out)
}
