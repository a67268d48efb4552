package jobfiles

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
	"github.com/weirbuild/weir/workerd/internal/copies"
	"github.com/weirbuild/weir/workerd/internal/helddir"
)

// laidFiles are the files of a checkout or an image that lie in a cache while a job runs. They are by name
// in the cache, each directory before its entries.
type laidFiles []laidFile

type laidFile struct {
	name  string
	isDir bool
}

// layOver moves the files that are at a cache's path into its copy. bring must create the directory that has them.
func (o *openCache) layOver(bring func(dir string) error) error {
	aside := filepath.Join(o.copy.Dir, "existing")
	if err := bring(aside); err != nil {
		return unusableError{err}
	}
	if !isDir(aside) { // another job of the same user can have replaced it
		return unusableError{fmt.Errorf("it is %w", helddir.ErrNotDirectory)}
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
		if err := errors.Join(copies.AllowChanges(filepath.Join(from, dir)), copies.AllowChanges(filepath.Join(to, dir))); err != nil {
			return err
		}
		entries, err := os.ReadDir(filepath.Join(from, dir))
		for _, e := range entries {
			name := path.Join(dir, e.Name())
			source, target := filepath.Join(from, name), filepath.Join(to, name)
			if e.IsDir() && isDir(target) {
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
			return copies.AllowChanges(file)
		}
		return nil
	})
}

// removeFrom takes the files out of a private directory again, whatever the job has made of them. A
// directory stays if the job has added files to it.
func (l laidFiles) removeFrom(tree string) error {
	for _, f := range slices.Backward(l) {
		parent, err := helddir.Hold(tree, path.Dir(f.name), nil)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, helddir.ErrNotDirectory) {
			continue
		} else if err != nil {
			return err
		}
		parent.Close() // it has shown that no link is on the way
		file := filepath.Join(tree, f.name)
		if f.isDir && !(isDir(file) && isEmptyDir(file)) {
			continue
		}
		dir := filepath.Dir(file)
		if err := keepingDirTime(dir, func() error { return errors.Join(copies.AllowChanges(dir), owndir.RemoveAll(file)) }); err != nil {
			return err
		}
	}
	return nil
}

// keepingDirTime changes the entries of a private directory, but not its time, which make may use as a stamp.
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
