package dirsync

import (
	"context"
	"os"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// This file answers pb.CIRun.ChecksSources without ReturnsChanges, which serves the upgrade from 0.13.0.

// Watch finds out which sources a job changes in a directory that is not kept. Unlike a Tracker, it reads no
// new file, and does not look into .git.
type Watch struct {
	uploaded []tree.File     // with those in .git, which show where the repositories are
	sources  []tree.File     // the uploaded files outside .git, as the job gets them
	isInput  map[string]bool // the new files that the job's inputs have brought
}

// NewWatch returns a Watch of the files that the update has written.
func (u *Update) NewWatch() *Watch {
	sources := slices.DeleteFunc(slices.Clone(u.files), func(f tree.File) bool { return tree.IsInGit(f.Name) })
	return &Watch{uploaded: u.files, sources: sources, isInput: map[string]bool{}}
}

// NoteStamps records how the files are on disk, so that a later scan reads only those that were written.
// It returns once the file system's clock has advanced: every later write then changes a stamp.
func (w *Watch) NoteStamps(ctx context.Context, root *os.Root, clockDir string) error {
	disk := tree.NewCursor(root)
	defer disk.Close()
	for i := range w.sources {
		f := &w.sources[i]
		if f.Type == tree.Directory {
			f.Stamp = 0 // a scan must open it, since a cache may have brought files
			continue
		}
		stat, err := disk.Stat(f.Name)
		if err != nil && !tree.IsGone(err) {
			return err
		}
		f.Stamp = stat.Stamp()
	}
	now, err := filetimes.Now(clockDir)
	if err == nil {
		_, err = filetimes.AwaitTime(ctx, clockDir, now+1)
	}
	return err
}

// AcceptInputs makes all changes since NoteStamps part of what the job gets.
func (w *Watch) AcceptInputs(root *os.Root) error {
	sources, added, err := w.scanSources(root, func(string) bool { return false })
	w.sources = sources
	for _, name := range added {
		w.isInput[name] = true
	}
	return err
}

// FindChanges returns the sources that have changed since NoteStamps, or nil. It also returns the new files that
// git does not ignore, except those in caches.
func (w *Watch) FindChanges(root *os.Root, isCached func(name string) bool) (_ *pb.ChangedSources, added []string, _ error) {
	now, added, err := w.scanSources(root, func(name string) bool { return w.isInput[name] || isCached(name) })
	if err != nil {
		return nil, nil, err
	}
	return listChangedSources(w.uploaded, w.sources, now), added, nil
}

// scanSources lists the sources as they are now, and names the new files that git would add.
func (w *Watch) scanSources(root *os.Root, isSkipped func(name string) bool) (sources []tree.File, added []string, err error) {
	view := newGitView(w.uploaded, readFromDisk(root))
	sources, err = tree.Scan(root, w.sources, func(name string, t tree.Type) bool {
		if layers.HasContent(tree.Find(w.sources, name)) { // a source has become something else
			return true
		}
		if tree.IsInGit(name) || isSkipped(name) || !view.belongs(name, t) {
			return false
		}
		if t != tree.Directory {
			added = append(added, name)
		}
		return t == tree.Directory
	})
	return sources, added, err
}
