package bundle

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/weirbuild/weir/internal/tree"
)

// Replacements are synced in batches. These limits bound a batch, and so the disk space taken while
// both the old and the new files exist.
const (
	maxWaitingFiles = 1000
	maxWaitingBytes = 256 << 20
)

var errDirectoryInTheWay = errors.New("a directory with that name exists and is not empty: move it away first")

// replaceName calls create to make u.tempName in the directory of name, and renames it to name. The
// rename happens now or in applyWaiting.
func (u *unpacker) replaceName(ctx context.Context, name string, kind Type, create func(dir *os.Root) error) error {
	dir, base, err := u.cursor.enterParent(name)
	if err != nil {
		return err
	}
	var old tree.Stat
	isKept := false
	if err = create(dir); err == nil && u.writer != nil {
		old, err = u.writer.Stat(name)
	}
	if err == nil && u.options.KeepLocal {
		isKept, err = u.respectLocal(dir, name)
	}
	if err == nil && !isKept {
		u.noteReplacedLink(dir, name, kind)
		if old == (tree.Stat{}) || old.Mode.IsDir() { // There is no old file for the writer to back up.
			err = renameOver(dir, u.tempName, base)
		} else {
			err = u.addWaiting(dir, name, old)
		}
	}
	if err != nil || isKept {
		_ = dir.Remove(u.tempName)
		return err
	}
	u.result.Files++
	if len(u.waiting) >= maxWaitingFiles || u.waitingBytes >= maxWaitingBytes {
		return u.applyWaiting(ctx)
	}
	return nil
}

// addWaiting queues u.tempName as the replacement of name, for applyWaiting.
func (u *unpacker) addWaiting(dir *os.Root, name string, old tree.Stat) error {
	_, base := splitName(name)
	next, err := dir.Lstat(u.tempName)
	if err != nil {
		return err
	}
	isComparable := old.Mode.Type() == next.Mode().Type() && old.Size == next.Size()
	change := &tree.Change{Name: name, Temp: u.writer.NewTemp(name), Old: old, NoCopy: isComparable && hasEqualContent(dir, base, u.tempName)}
	_, temp := splitName(change.Temp)
	if err := dir.Rename(u.tempName, temp); err != nil {
		return err
	}
	u.waiting = append(u.waiting, change)
	u.waitingBytes += next.Size()
	return nil
}

func (u *unpacker) applyWaiting(ctx context.Context) error {
	if len(u.waiting) == 0 {
		return nil
	}
	if err := u.writer.Apply(ctx, u.waiting); err != nil {
		return err
	}
	for _, change := range u.waiting {
		if !change.IsDone {
			u.result.Files--
			u.skippedLate[change.Name] = true
			u.skipName(change.Name, "you have changed it during the download")
		}
	}
	u.waiting = nil
	u.waitingBytes = 0
	return nil
}

// removeFile removes a file or link in dir so that a directory can take its place.
func (u *unpacker) removeFile(ctx context.Context, dir *os.Root, name string) error {
	if u.writer == nil {
		_, base := splitName(name)
		return dir.Remove(base)
	}
	old, err := u.writer.Stat(name)
	if err != nil {
		return err
	}
	return u.writer.Apply(ctx, []*tree.Change{{Name: name, Old: old}})
}

func (u *unpacker) noteLostCopy(name string, err error) {
	u.addNote("there is no copy of your %q, which is replaced: %v", name, err)
}

// renameOver renames a file in dir. Unlike a plain rename, it also replaces an empty directory.
func renameOver(dir *os.Root, from, to string) error {
	err := dir.Rename(from, to)
	if err == nil {
		return nil
	}
	info, statErr := dir.Lstat(to)
	if statErr != nil || !info.IsDir() {
		return err
	}
	if err := dir.Remove(to); errors.Is(err, fs.ErrExist) {
		return errDirectoryInTheWay
	} else if err != nil {
		return err
	}
	return dir.Rename(from, to)
}
