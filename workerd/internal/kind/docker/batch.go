//go:build linux

package docker

import (
	"context"
	"crypto/rand"
	"fmt"
	"sync"

	"github.com/weirbuild/weir/internal/chans"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
)

// Jobs of one scope, checkout and directory share a context if they have asked for it before its files got their
// times. So each job's files are newer than its start, as they are in a checkout of its own. The first job makes
// the checkout, nothing changes it afterwards, and the last job deletes it.

// batchKey is equal for jobs that may share a context.
type batchKey struct {
	scope    string
	checkout string // see git.Fingerprints.Checkout
	dir      string
}

// batch is a group of jobs that share a context.
type batch struct {
	key   batchKey
	ready chan struct{} // closed once the first job has set the fields below, or has given up

	checkout string // from DetachCheckout; "": each job goes on by itself
	name     string // see Request.SharedContext

	members int // guarded by batches.mu
}

// batches holds the batches that jobs can still join.
type batches struct {
	area  *jobdir.Area
	ended chan struct{} // buffer 1; gets a value when a batch may have left a copy in the engine

	mu   sync.Mutex
	open map[batchKey]*batch
}

func newBatches(area *jobdir.Area) *batches {
	return &batches{area: area, ended: make(chan struct{}, 1), open: map[batchKey]*batch{}}
}

// joinBatch adds a job to the open batch with a key. The first job must call fillBatch, and each must call leaveBatch.
func (p *batches) joinBatch(key batchKey) (b *batch, isFirst bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b, ok := p.open[key]
	if !ok {
		b = &batch{key: key, ready: make(chan struct{})}
		p.open[key] = b
	}
	b.members++
	return b, !ok
}

// closeBatch lets no further job join, and returns how many have.
func (p *batches) closeBatch(b *batch) (members int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, b.key)
	return b.members
}

// fillBatch makes the first job's checkout. If other jobs have joined by then, it becomes the batch's checkout.
// Otherwise, and after an error, b.checkout stays empty.
func (p *batches) fillBatch(ctx context.Context, b *batch, a *jobdir.Attempt, prepare func() error) error {
	defer close(b.ready)
	err := prepare()
	if members := p.closeBatch(b); err != nil || members == 1 {
		return err
	}
	files, err := Request{Context: a.WorkingDir()}.listContext()
	if err != nil {
		return err
	}
	if err := renewFileTimes(ctx, a.WorkingDir(), files, true); err != nil {
		return err
	}
	b.name = sharedContextPrefix + rand.Text()
	b.checkout, err = a.DetachCheckout()
	if err != nil {
		return fmt.Errorf("share the build context: %w", err)
	}
	return nil
}

// leaveBatch ends a job's use of a batch. The first job leaves only after fillBatch, so the last one sees its result.
func (p *batches) leaveBatch(b *batch) {
	p.mu.Lock()
	b.members--
	isLast := b.members == 0
	p.mu.Unlock()
	if isLast && b.checkout != "" {
		p.area.DiscardDetached(b.checkout)
		chans.Wake(p.ended)
	}
}
