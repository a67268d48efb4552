package tree

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
)

// backUpFile saves the old file or link of a change in the backup directory, as a hard link if
// possible and otherwise as a copy.
func (w *Writer) backUpFile(c *Change) (err error) {
	oldType := TypeOf(c.Old.Mode)
	isFileOrLink := oldType == Regular || oldType == Symlink
	if c.NoCopy || c.Old == (Stat{}) || !isFileOrLink {
		return nil
	}
	if w.backupDir == "" {
		if w.backupDir, err = w.MakeBackupDir(); err != nil {
			return err
		}
	}
	to := filepath.Join(w.backupDir, filepath.FromSlash(c.Name))
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	switch {
	case oldType == Symlink:
		err = w.copyLink(c.Name, to)
	case c.Old.Links > 1 || !w.linkFile(c.Name, to):
		// Copy a file that has other hard links: an edit through one of them would change a linked
		// backup.
		err = w.copyFile(c.Name, to, c.Old.Mode.Perm())
	}
	if err == nil {
		c.backup = to
	}
	return err
}

// linkFile reports whether it has made a hard link, which needs no data to be written.
func (w *Writer) linkFile(name, to string) bool {
	if os.Link(filepath.Join(w.Root.Name(), filepath.FromSlash(name)), to) != nil {
		return false
	}
	original, err := w.Root.Lstat(name)
	linked, linkedErr := os.Lstat(to)
	if err == nil && linkedErr == nil && os.SameFile(original, linked) {
		return true
	}
	// The link is to the wrong file, because the root has moved. If this removal fails, the copy
	// reports an error.
	_ = os.Remove(to)
	return false
}

func (w *Writer) copyLink(name, to string) error {
	target, err := w.Root.Readlink(name)
	if err != nil {
		return err
	}
	return os.Symlink(target, to)
}

func (w *Writer) copyFile(name, to string, mode fs.FileMode) error {
	from, err := Open(w.Root, name)
	if err != nil {
		return err
	}
	defer from.Close()
	file, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, from)
	if err = errors.Join(err, file.Close()); err != nil {
		_ = os.Remove(to) // do not keep a partial copy
	}
	return err
}

// listBackupPaths returns the backups of some changes, and the directories above them that may be new.
func (w *Writer) listBackupPaths(changes []*Change) []string {
	paths := map[string]bool{}
	for _, c := range changes {
		if c.backup == "" {
			continue
		}
		for file := c.backup; len(file) >= len(w.backupDir); file = filepath.Dir(file) {
			paths[file] = true
		}
		paths[filepath.Dir(w.backupDir)] = true
	}
	return slices.Collect(maps.Keys(paths))
}

// removeNeedlessBackups removes the backups of files that were not replaced. Such a backup may be a
// hard link, and would then change with its file.
func removeNeedlessBackups(changes []*Change) {
	for _, c := range changes {
		if c.backup != "" && !c.IsDone {
			_ = os.Remove(c.backup) // it expires anyway
		}
	}
}

// chooseSyncFlags says how to open something in order to sync it. Windows syncs only files, and only for writers.
func chooseSyncFlags(mode fs.FileMode) (flags int, canSync bool) {
	if runtime.GOOS == "windows" {
		return os.O_RDWR, mode.IsRegular()
	}
	return os.O_RDONLY, mode.IsRegular() || mode.IsDir()
}

// cannotSync reports whether an error means that this file system or this user has no way to sync a file.
func cannotSync(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, fs.ErrPermission)
}
