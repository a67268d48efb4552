package jobfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/copies"
	"github.com/weirbuild/weir/workerd/internal/filetimes"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

const (
	// contextPrefix begins the names of kept contexts in the store of caches.
	contextPrefix = "build context of "
	// maxKeptContexts is how many idle ones a worker keeps, for all clients together.
	maxKeptContexts = 16
)

// KeptContext is what a Dockerfile job leaves for the next one of the same client and project: a record, and perhaps
// its checkout. It is a copy in the store of caches, so only one job has it at a time, and a crash drops it.
type KeptContext struct {
	attempt *Attempt
	copy    *copies.Copy
	project copies.Key // its name begins those of all the project's contexts

	upload *layers.Tree      // the job's, once a checkout has been made of it
	update *workspace.Update // after UpdateUpload
}

// TakeContext returns a kept context, which is empty if there is no idle one. variant tells the contexts of one
// project apart. It prefers one that has the checkout of source. The caller must call Keep or Discard.
func (a *Attempt) TakeContext(variant, source string) (*KeptContext, error) {
	store, spec := a.manager.store, a.grant.Spec
	a.discardCleared()
	// Clients in a cache group have one scope. All uploads of a client count as one project.
	name := fmt.Sprintf("%s%q from %q: ", contextPrefix, a.grant.Client, spec.GetGit().GetUrl())
	k, key := &KeptContext{attempt: a, project: a.ownKey(name)}, a.ownKey(name+variant)
	a.context = k
	idle, _ := store.FindIdle(func(c *copies.Copy) bool { return c.Key == key && c.Project == source })
	if idle == nil {
		idle, _ = store.FindIdle(func(c *copies.Copy) bool { return c.Key == key })
	}
	if taken := store.RemoveIdle(func(c *copies.Copy) bool { return c == idle }); len(taken) > 0 {
		k.copy = idle
		if store.MarkInUse(idle) == nil {
			return k, nil
		}
		k.Discard()
	}
	var err error
	k.copy, err = store.NewCopy(key, 0)
	if err != nil {
		return nil, fmt.Errorf("make a place to keep the build context: %w", err)
	}
	return k, nil
}

// RecordFile returns the path of the record, whose format is the caller's.
func (k *KeptContext) RecordFile() string { return k.copy.SourcesFile() }

// CheckoutDir returns where the kept checkout is, if there is one.
func (k *KeptContext) CheckoutDir() string { return k.copy.TreeDir() }

// ListLayers returns the layers of the job's upload, if UpdateUpload can make it and go on from it.
func (k *KeptContext) ListLayers() []string {
	spec := k.attempt.grant.Spec.GetLayers()
	if len(spec.GetGit()) > 0 { // git's index describes the files of one checkout
		return nil
	}
	return spec.GetFiles()
}

// UpdateUpload makes the kept checkout equal to the job's upload: see workspace.Mirror. After any error but a
// *jobfault.Failure, an *outage.Error or ErrFilesAway, a new checkout may still succeed.
func (k *KeptContext) UpdateUpload(ctx context.Context, last []tree.File, lastLayers []string, accept func(changed []string) error, log io.Writer) error {
	if len(lastLayers) == 0 || len(k.ListLayers()) == 0 {
		return errors.New("an upload with .git, or from an older client, cannot be updated")
	}
	root, err := os.OpenRoot(k.CheckoutDir())
	if err != nil {
		return err
	}
	defer root.Close()
	var mirrorErr error
	err = k.attempt.readLayers(ctx, log, func(ctx context.Context, upload *layers.Tree) error {
		k.upload = upload
		k.update, mirrorErr = workspace.Mirror(ctx, root, last, lastLayers, upload, accept)
		if ctx.Err() != nil || isFromCluster(mirrorErr) {
			return mirrorErr
		}
		return nil
	})
	return cmp.Or(err, mirrorErr)
}

// AddUploadDigests gives the files of a checkout the digests and layers that they have in the job's upload, if any.
func (k *KeptContext) AddUploadDigests(files []tree.File) {
	if k.upload == nil {
		return
	}
	for f, sent := range tree.Pair(files, k.upload.Files) {
		if f != nil && sent != nil {
			f.Digest, f.Layer = sent.Digest, sent.Layer
		}
	}
}

// PlanUploadTimes gives a list the times that a new checkout would have, if UpdateUpload has made it.
func (k *KeptContext) PlanUploadTimes(ctx context.Context, files []tree.File) error {
	if k.update == nil {
		return nil
	}
	var sources filetimes.Sources
	k.update.AddSources(&sources)
	return sources.PlanTimes(ctx, files, filetimes.Options{ClockDir: k.copy.Dir})
}

// MoveCheckout moves the kept checkout to a path that does not exist yet.
func (k *KeptContext) MoveCheckout(to string) error { return os.Rename(k.copy.TreeDir(), to) }

// Keep gives the context back, with a checkout of some size unless source is "". An older checkout takes the place of that one,
// and is removed with the attempt's directory.
func (k *KeptContext) Keep(checkout, source string, bytes int64) error {
	store := k.attempt.manager.store
	err := k.swapCheckout(checkout, source, bytes)
	if err == nil {
		err = store.PutCopy(k.copy)
	}
	if err != nil {
		k.Discard()
		return err
	}
	count := 0
	store.DiscardCopies(store.RemoveIdle(func(c *copies.Copy) bool { // the most recently used come first
		if !strings.HasPrefix(c.Key.Name, contextPrefix) {
			return false
		}
		count++
		return count > maxKeptContexts
	})...)
	return nil
}

func (k *KeptContext) swapCheckout(checkout, source string, bytes int64) error {
	c, older := k.copy, filepath.Join(k.copy.Dir, "older")
	if source == "" {
		c.Project, c.Contents = "", nil
		return errors.Join(owndir.RemoveAll(c.TreeDir()), os.Mkdir(c.TreeDir(), 0o700))
	}
	c.Project, c.Contents = source, &copies.Contents{Bytes: bytes}
	err := os.Rename(c.TreeDir(), older)
	hasOlder := err == nil
	if !hasOlder && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err = os.Rename(checkout, c.TreeDir())
	if err == nil && hasOlder {
		err = os.Rename(older, checkout)
	}
	return err
}

// Discard removes the context.
func (k *KeptContext) Discard() { k.attempt.manager.store.DiscardCopies(k.copy) }

// DiscardProject removes the context, and the idle ones of the same client and project.
func (k *KeptContext) DiscardProject() {
	k.Discard()
	store := k.attempt.manager.store
	store.DiscardCopies(store.RemoveIdle(func(c *copies.Copy) bool {
		key := c.Key
		key.Name = k.project.Name
		return key == k.project && strings.HasPrefix(c.Key.Name, k.project.Name)
	})...)
}

// DescribeUpload returns a text that is the same only for uploads with the same files and times.
func (a *Attempt) DescribeUpload() string {
	spec, layers := a.grant.Spec, a.grant.Spec.GetLayers()
	return fmt.Sprintf("%q %q %q %q %q", spec.GetUpload(), a.grant.Files.GetUploadDetails(), layers.GetFiles(), layers.GetGit(), layers.GetTree())
}
