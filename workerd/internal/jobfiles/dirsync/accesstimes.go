package dirsync

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// Access times show which sources a prepare script has read. Before the script, each source gets unreadTime. That is
// older than its modification time, so the next read advances it even on a disk that is mounted with relatime.

// unreadTime is the start of the year 2000, in nanoseconds.
const unreadTime = 946_684_800 * int64(1e9)

// isSource reports whether a listed file is one that prepare may depend on.
func isSource(f *tree.File) bool { return f.Type != tree.Directory && !tree.IsInGit(f.Name) }

// hasAccessTimes reports whether a read advances the access time of a file in dir.
func hasAccessTimes(dir string) bool {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false
	}
	defer root.Close()
	file, err := os.CreateTemp(dir, "probe-")
	if err != nil {
		return false
	}
	name := filepath.Base(file.Name())
	defer func() { _ = root.Remove(name) }() // anything left is removed with dir
	disk := tree.NewCursor(root)
	defer disk.Close()
	_, err = file.WriteString("probe")
	if err = errors.Join(err, file.Close()); err == nil {
		_, err = markUnread(disk, &tree.File{Name: name})
	}
	if err != nil || wasRead(disk, name) {
		return false
	}
	_, err = tree.ReadFile(root, name, 1)
	return err == nil && wasRead(disk, name)
}

// wasRead reports whether a file has been read, replaced or removed since markUnread.
func wasRead(disk *tree.Cursor, name string) bool {
	dir, base, err := disk.EnterParent(name)
	if err != nil {
		return true
	}
	accessed, err := dir.ReadAccessTime(base)
	return err != nil || accessed != unreadTime
}

// markUnread gives a file unreadTime, and reports whether it lacked that. It then renews the file's stamp.
func markUnread(disk *tree.Cursor, f *tree.File) (isChanged bool, _ error) {
	if !wasRead(disk, f.Name) {
		return false, nil
	}
	dir, base, err := disk.EnterParent(f.Name)
	if err != nil {
		return false, err
	}
	if err := dir.SetAccessTime(base, unreadTime); err != nil {
		return false, err
	}
	stat, err := dir.Stat(base)
	f.Stamp = stat.Stamp()
	f.OnDisk = stat.Attributes()
	return true, err
}

// markSourcesUnread calls markUnread for all sources, and reports whether it has changed any.
func (r *Record) markSourcesUnread(root *os.Root) (hasChangedAny bool, _ error) {
	disk := tree.NewCursor(root)
	defer disk.Close()
	for i := range r.files {
		if !isSource(&r.files[i]) {
			continue
		}
		isChanged, err := markUnread(disk, &r.files[i])
		if err != nil && !tree.IsGone(err) {
			return false, err
		}
		hasChangedAny = hasChangedAny || isChanged
	}
	return hasChangedAny, nil
}

// listReadSources returns the sources that have been read since markSourcesUnread, or that a watch has seen read.
func (r *Record) listReadSources(root *os.Root, isSeenRead map[string]bool) (names []string) {
	disk := tree.NewCursor(root)
	defer disk.Close()
	for i := range r.files {
		if f := &r.files[i]; isSource(f) && (isSeenRead[f.Name] || wasRead(disk, f.Name)) {
			names = append(names, f.Name)
		}
	}
	return names
}

// resetAccessTimes marks the sources as unread. Call it after writeIndexes, which may have to read them all. It then writes
// the indexes again, because git would read each file whose ctime differs from its entry.
func (u *Update) resetAccessTimes(root *os.Root, owner *bundle.Owner) error {
	hasChangedAny, err := u.markSourcesUnread(root)
	if err != nil || !hasChangedAny {
		return err
	}
	return u.writeIndexes(root, owner, true)
}
