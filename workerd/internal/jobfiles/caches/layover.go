package caches

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// laidFiles are the files of a checkout or an image that have been moved into a cache for the
// duration of a job. Their names are relative to the cache, and each directory comes before its
// entries.
type laidFiles []laidFile

type laidFile struct {
	name  string
	isDir bool
}

// layOver moves the files that already exist at a cache's path into the cache's copy. bring must
// put those files into a new directory at dir.
func (o *openCache) layOver(bring func(dir string) error) error {
	aside := filepath.Join(o.copy.Dir, "existing")
	if err := bring(aside); err != nil {
		return unusableError{err}
	}
	if !jobtree.IsDir(aside) { // another job of the same user can have replaced it
		return unusableError{fmt.Errorf("it is %w", nofollow.ErrNotDirectory)}
	}
	if err := o.laid.moveEntries(aside, o.copy.TreeDir(), "."); err != nil {
		return err
	}
	return owndir.RemoveAll(aside)
}

// moveEntries moves the content of one private directory into another. It merges directories, and
// replaces everything else.
func (l *laidFiles) moveEntries(from, to, dir string) error {
	return keepingDirTime(filepath.Join(to, dir), func() error {
		if err := errors.Join(dirstore.AllowChanges(filepath.Join(from, dir)), dirstore.AllowChanges(filepath.Join(to, dir))); err != nil {
			return err
		}
		entries, err := os.ReadDir(filepath.Join(from, dir))
		for _, e := range entries {
			name := path.Join(dir, e.Name())
			source := filepath.Join(from, name)
			target := filepath.Join(to, name)
			if e.IsDir() && jobtree.IsDir(target) {
				err = l.moveEntries(from, to, name)
			} else if err = errors.Join(l.addTree(from, name), owndir.RemoveAll(target)); err == nil {
				err = os.Rename(source, target)
			}
			if err != nil {
				break
			}
		}
		return err
	})
}

func (l *laidFiles) addTree(top, name string) error {
	return filepath.WalkDir(filepath.Join(top, name), func(file string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		*l = append(*l, laidFile{filepath.ToSlash(file[len(top)+1:]), d.IsDir()})
		if d.IsDir() {
			return dirstore.AllowChanges(file)
		}
		return nil
	})
}

// removeFrom removes the laid files from the private directory tree again, even if the job has
// changed them. A directory stays if the job has added files to it.
func (l laidFiles) removeFrom(tree string) error {
	for _, f := range slices.Backward(l) {
		parent, err := nofollow.Hold(tree, path.Dir(f.name), nil)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, nofollow.ErrNotDirectory) {
			continue
		} else if err != nil {
			return err
		}
		parent.Close() // opened only to check that no symbolic link is on the way
		file := filepath.Join(tree, f.name)
		if f.isDir && !(jobtree.IsDir(file) && isEmptyDir(file)) {
			continue
		}
		dir := filepath.Dir(file)
		if err := keepingDirTime(dir, func() error { return errors.Join(dirstore.AllowChanges(dir), owndir.RemoveAll(file)) }); err != nil {
			return err
		}
	}
	return nil
}

// keepingDirTime calls change, which alters a private directory's entries, and then restores the
// directory's modification time. make may use that time as a stamp.
func keepingDirTime(dir string, change func() error) error {
	before, err := os.Lstat(dir)
	if err == nil {
		err = change()
	}
	if err != nil {
		return err
	}
	return os.Chtimes(dir, time.Time{}, before.ModTime())
}
