package tree

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"
)

// Writer is the only way to replace or delete a user's files. It changes a file only if the file is
// still as the caller saw it, and keeps a backup. After a crash or a power cut, each file is either
// old or new, and the backup of a replaced file is complete.
//
// To achieve this, all new contents and backups are on disk before the first rename. They are
// synced together, which costs little more than a single sync.
type Writer struct {
	Root          *os.Root
	MakeBackupDir func() (string, error) // called once, for the first copy
	// NoteLostCopy, if set, is told of a file of which no copy could be made. The file is then replaced all the same.
	NoteLostCopy func(name string, err error)

	backupDir string
	temps     []string
	synced    int // number of temps that are already synced
}

// Change replaces, makes or deletes one name.
type Change struct {
	Name   string
	Temp   string // temporary file that replaces Name (see Writer.NewTemp); "" deletes Name
	Old    Stat   // taken before the caller examined the file; zero if there was no file
	NoCopy bool   // the old content is not worth keeping

	// IsDone is set by Apply. If it stays false without an error, somebody has changed the name meanwhile, or it is
	// a directory with files.
	IsDone bool

	backup string
}

// NewTemp returns a temporary name under which the caller may prepare the file or link that will
// replace name. The temporary name is in the nearest existing directory above name, so that the
// file gets the same file system, group and access lists.
func (w *Writer) NewTemp(name string) string {
	cursor := NewCursor(w.Root)
	defer cursor.Close()
	dir := path.Dir(name)
	for dir != "." {
		if _, err := cursor.EnterDir(dir); err == nil {
			break
		}
		dir = path.Dir(dir)
	}
	temp := path.Join(dir, NewTempName())
	w.temps = append(w.temps, temp)
	return temp
}

// Close removes the temporary files that are left.
func (w *Writer) Close() {
	for _, temp := range w.temps {
		_ = w.Root.Remove(temp) // most have been renamed by now
	}
	w.temps = nil
	w.synced = 0
}

// Stat describes a name for Change.Old.
func (w *Writer) Stat(name string) (Stat, error) {
	cursor := NewCursor(w.Root)
	defer cursor.Close()
	stat, err := cursor.Stat(name)
	if IsGone(err) {
		return Stat{}, nil
	}
	return stat, err
}

// Apply makes the changes in order. It first syncs all temporary files, including those meant for
// later calls of Apply.
func (w *Writer) Apply(ctx context.Context, changes []*Change) error {
	if len(changes) == 0 {
		return nil
	}
	defer removeNeedlessBackups(changes)
	if err := w.prepareChanges(ctx, changes); err != nil {
		return err
	}
	changedDirs := map[string]bool{}
	for _, c := range changes { // Ignore ctx here: a half-finished move would be worse than the short wait.
		if err := w.applyChange(c); err != nil {
			return fmt.Errorf("change %q: %w", c.Name, err)
		}
		changedDirs[path.Dir(c.Name)] = true
	}
	return syncAll(slices.Collect(maps.Keys(changedDirs)), w.syncName)
}

// prepareChanges backs up the old files, and syncs the backups and the temporary files so that they
// survive a power cut.
func (w *Writer) prepareChanges(ctx context.Context, changes []*Change) error {
	for _, c := range changes {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := w.backUpFile(c)
		if err != nil && w.NoteLostCopy == nil {
			return fmt.Errorf("keep a copy of %q: %w", c.Name, err)
		} else if err != nil {
			w.NoteLostCopy(c.Name, err)
		}
	}
	var syncs errgroup.Group
	syncs.Go(func() error { return syncAll(w.temps[w.synced:], w.syncName) })
	syncs.Go(func() error { return syncAll(w.listBackupPaths(changes), syncPath) })
	if err := syncs.Wait(); err != nil {
		return err
	}
	w.synced = len(w.temps)
	return ctx.Err()
}

func (w *Writer) applyChange(c *Change) error {
	now, err := w.Stat(c.Name)
	if err != nil || !isSameVersion(c.Old, now) {
		return err
	}
	if c.Temp == "" {
		err = w.Root.Remove(c.Name)
		c.IsDone = err == nil
		if c.Old.Mode.IsDir() {
			return nil
		}
		return err
	}
	if err := w.Root.MkdirAll(path.Dir(c.Name), 0o777); err != nil {
		return err
	}
	err = w.Root.Rename(c.Temp, c.Name)
	c.IsDone = err == nil
	return err
}

// isSameVersion reports whether a file is unchanged. It ignores the ctime, which changes when the
// backup is made as a hard link.
func isSameVersion(old, now Stat) bool {
	if old.Mode.IsDir() { // Compare only the type: earlier changes may have deleted the directory's entries.
		return now.Mode.IsDir()
	}
	return old.Mode == now.Mode && old.Inode == now.Inode && old.Size == now.Size && old.Modified == now.Modified
}

// syncAll syncs several files at once, so that the file system can commit them together.
func syncAll(names []string, sync func(name string) error) error {
	const parallelSyncs = 16
	var syncs errgroup.Group
	syncs.SetLimit(parallelSyncs)
	for _, name := range names {
		syncs.Go(func() error { return sync(name) })
	}
	return syncs.Wait()
}

func (w *Writer) syncName(name string) error {
	return syncOpened(name, w.Root.Lstat, w.Root.OpenFile)
}

func syncPath(file string) error { return syncOpened(file, os.Lstat, os.OpenFile) }

// syncOpened syncs a file or directory. A link is synced with its directory.
func syncOpened(name string, stat func(string) (fs.FileInfo, error), open func(string, int, fs.FileMode) (*os.File, error)) error {
	info, err := stat(name)
	if IsGone(err) {
		return nil
	} else if err != nil {
		return err
	}
	flags, canSync := chooseSyncFlags(info.Mode())
	if !canSync {
		return nil
	}
	file, err := open(name, flags|LargeFile, 0)
	if err == nil {
		err = errors.Join(file.Sync(), file.Close())
	}
	if cannotSync(err) {
		return nil
	}
	return err
}
