// Package trash deletes the trees of jobs in the background, so that results do not wait for it.
package trash

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// prefix, followed by a number, names a private directory in which a tree waits to be deleted. That
// directory is beside the tree's old place, and so on the same file system.
const prefix = ".weir-trash-"

// IsTrash reports whether path has the name of a directory in which a tree waits to be deleted.
var IsTrash = owndir.Named(`\.weir-trash-\d+`)

// filesAfterStop is how many more files a bin deletes after Stop: enough for small trees, and about a second's work.
const filesAfterStop = 5000

// Bin holds trees until Run has deleted them. A nil Bin deletes them at once.
type Bin struct {
	minFree int64
	log     hclog.Logger
	places  chan struct{} // has an element for each tree that Discard has left to Run
	wake    chan struct{} // buffer 1: the queue has grown

	stopped   atomic.Bool
	filesLeft atomic.Int64 // counts down once the bin is stopped

	mu    sync.Mutex
	queue []*entry // the first entry is being deleted
}

type entry struct {
	dir      string
	hasPlace bool
	deleted  chan struct{}
}

// New returns a bin that queues at most limit trees. It queues none from a disk with fewer than
// minFree bytes free; Discard deletes those at once.
func New(limit int, minFree int64, log hclog.Logger) *Bin {
	b := &Bin{minFree: minFree, log: log, places: make(chan struct{}, limit), wake: make(chan struct{}, 1)}
	b.filesLeft.Store(filesAfterStop)
	return b
}

// Stop makes all deletions end soon, including those that Discard waits for. After the next start,
// Resume finds what they leave.
func (b *Bin) Stop() {
	if b != nil {
		b.stopped.Store(true)
	}
}

// deleteTree deletes a directory from moveAside, or a part of it if the bin is stopped.
func (b *Bin) deleteTree(dir string) error {
	err := owndir.RemoveWhile(dir, func() bool { return !b.stopped.Load() || b.filesLeft.Add(-1) >= 0 })
	if errors.Is(err, owndir.ErrInterrupted) {
		b.log.Info("stopping before a job's files are removed: the next start removes them", "dir", dir)
		return nil
	}
	return err
}

// Discard moves a directory that weir made out of the way, so that its path is free, and queues it
// for deletion. Meanwhile only the worker's user can reach it. If the bin is full or the disk is
// low, Discard deletes it before returning.
//
// Unmount what is mounted in the directory first, or it is not deleted. Remove secrets first.
func (b *Bin) Discard(dir string) error {
	if b == nil {
		return owndir.RemoveAll(dir)
	}
	private, err := moveAside(dir)
	if err != nil {
		return owndir.RemoveAll(dir)
	}
	if diskspace.Shortage(private, b.minFree) == "" {
		select {
		case b.places <- struct{}{}:
			b.enqueue(private, true)
			return nil
		default:
		}
	}
	return b.deleteTree(private)
}

// moveAside moves a directory into a new one of mode 0700, and returns that.
func moveAside(dir string) (string, error) {
	private, err := os.MkdirTemp(filepath.Dir(dir), prefix)
	if err != nil {
		return "", err
	}
	if err := os.Rename(dir, filepath.Join(private, filepath.Base(dir))); err != nil {
		return "", errors.Join(err, os.Remove(private))
	}
	return private, nil
}

// Resume queues the trees in parent that were still waiting for deletion when an earlier worker
// stopped or crashed.
func (b *Bin) Resume(parent string) error {
	entries, err := os.ReadDir(parent)
	for _, e := range entries {
		switch dir := filepath.Join(parent, e.Name()); {
		case !e.IsDir() || !IsTrash(dir):
		case b == nil:
			err = errors.Join(err, owndir.RemoveAll(dir))
		default:
			b.enqueue(dir, false)
		}
	}
	return err
}

func (b *Bin) enqueue(dir string, hasPlace bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queue = append(b.queue, &entry{dir, hasPlace, make(chan struct{})})
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// Run deletes trees until ctx has ended and none is left.
func (b *Bin) Run(ctx context.Context) {
	for {
		last := ctx.Err() != nil
		for b.deleteOldest() {
		}
		if last {
			return
		}
		select {
		case <-b.wake:
		case <-ctx.Done():
		}
	}
}

// deleteOldest deletes one tree, and reports whether there was one.
func (b *Bin) deleteOldest() bool {
	b.mu.Lock()
	queue := b.queue
	b.mu.Unlock()
	if len(queue) == 0 {
		return false
	}
	e := queue[0]
	if err := b.deleteTree(e.dir); err != nil {
		b.log.Warn("could not remove a job's files; the next start tries again", "dir", e.dir, "error", err)
	}
	b.mu.Lock()
	b.queue = b.queue[1:]
	b.mu.Unlock()
	if e.hasPlace {
		<-b.places
	}
	close(e.deleted)
	return true
}

// Wait waits until the trees that are in the bin now are deleted, or ctx ends.
func (b *Bin) Wait(ctx context.Context) {
	b.mu.Lock()
	queue := b.queue
	b.mu.Unlock()
	if len(queue) == 0 {
		return
	}
	select {
	case <-queue[len(queue)-1].deleted:
	case <-ctx.Done():
	}
}
