package jobfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
)

// A client may share the kept directories of its failed jobs. Another client's job then gets a copy
// without the caches, and that copy is deleted when the job ends. The kept directory itself is not
// changed.

// CopiesKept reports whether the job gets a copy of the directory that another client's job has kept.
func (a *Attempt) CopiesKept() bool { return a.isReopening() && a.grant.Files.GetKeptOwner() != nil }

// reopenedKey returns the key of the directory that the job opens or copies.
func (a *Attempt) reopenedKey() dirstore.Key {
	g := a.grant
	if owner := g.Files.GetKeptOwner(); owner != nil {
		g.Client = owner.Client
		g.CacheScope = owner.CacheScope
		g.Files = &pb.GrantFiles{ClearedAtLease: owner.ClearedAtLease, Cleared: owner.Cleared}
	}
	return (&Attempt{grant: g}).keptKey(g.Spec.Reopens)
}

// updateShareable returns which parts of a kept directory other clients may copy after this job has
// run in it. It returns nil, meaning none, once a job with secrets has run there.
func (a *Attempt) updateShareable(before *dirstore.Shareable) *dirstore.Shareable {
	if before == nil || a.grant.Spec.GetSealed() != nil {
		return nil
	}
	caches := slices.Concat(before.Caches, a.cacheDirs)
	slices.Sort(caches)
	return &dirstore.Shareable{Caches: slices.Compact(caches)}
}

// CopyKept replaces OpenKept for a job for which CopiesKept is true. The caller need not call
// CloseKept.
func (a *Attempt) CopyKept(ctx context.Context, p KeptPlace, notice func(line string), log io.Writer) (isCopied bool, err error) {
	tellUser := newKeptTeller(notice, log)
	store := a.manager.store
	job := a.grant.Spec.Reopens
	key := a.reopenedKey()
	store.DiscardSurplus()
	kept, record := store.FindIdle(func(c *dirstore.Copy) bool { return c.Key == key })
	switch {
	case kept == nil:
		tellUser("%s", a.explainMissingKept(key, ""))
		return false, nil
	case record.Shareable == nil:
		tellUser("the directory of job %d is not shared, since a job with secrets has run in it, "+
			"or an older release has kept it: starting from the job's source", job)
		return false, nil
	}
	scratch, err := store.MakeScratchDir()
	if err != nil {
		return false, fmt.Errorf("copy the directory of job %d: %w", job, err)
	}
	defer store.DiscardDir(scratch)
	own := &dirstore.Copy{Dir: scratch}
	err = store.ReadCopy(ctx, func(c *dirstore.Copy) bool { return c == kept }, func(ctx context.Context, dir string) error {
		return copyWithoutCaches(ctx, dir, own.TreeDir(), record.Shareable.Caches)
	})
	switch {
	case ctx.Err() != nil:
		return false, context.Cause(ctx)
	case errors.Is(err, dirstore.ErrTaken):
		tellUser("%s", a.explainMissingKept(key, ""))
		return false, nil
	case err != nil:
		tellUser("the directory of job %d cannot be copied (%v): starting from the job's source", job, err)
		return false, nil
	}
	if _, err := own.MoveOut(p.Dir, p.listDirs(), p.Owner); err != nil {
		return false, fmt.Errorf("copy the directory of job %d: %w", job, err)
	}
	tellUser("this is a copy of the directory of job %d, without its caches; your changes end with this job", job)
	a.describeDifferences(tellUser, p, record.Project)
	a.hasKeptCopy = true
	return true, nil
}

// copyWithoutCaches copies the tree of a kept directory, except for its caches. It recognises
// caches by file identity and not by name, since a file system may accept several spellings of a
// path.
func copyWithoutCaches(ctx context.Context, from, to string, caches []string) error {
	var cacheDirs []fs.FileInfo
	for _, name := range caches {
		if info, err := os.Lstat(filepath.Join(from, name)); err == nil {
			cacheDirs = append(cacheDirs, info)
		}
	}
	isCache := func(name string) bool {
		info, err := os.Lstat(filepath.Join(from, name))
		return err != nil || slices.ContainsFunc(cacheDirs, func(dir fs.FileInfo) bool { return os.SameFile(dir, info) })
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	return treecopy.CopyExcept(from, to, isCache, func(string, string) error { return context.Cause(ctx) })
}
