package dirwatch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/sys/inotify"
)

const watchedEvents = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MODIFY | unix.IN_CLOSE_WRITE | unix.IN_ATTRIB | unix.IN_MOVE |
	unix.IN_MOVE_SELF | unix.IN_ONLYDIR | unix.IN_DONT_FOLLOW | unix.IN_EXCL_UNLINK

// sharedFileSystems are the types of file system on which files can change without an inotify event
// on this machine.
var sharedFileSystems = []uint32{
	unix.NFS_SUPER_MAGIC, unix.SMB_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.FUSE_SUPER_MAGIC, unix.V9FS_MAGIC,
	unix.CEPH_SUPER_MAGIC, unix.AFS_SUPER_MAGIC, unix.AFS_FS_MAGIC, unix.CODA_SUPER_MAGIC, unix.OCFS2_SUPER_MAGIC,
	0x786f4256, // VirtualBox
	0x7c7c6673, // Parallels
	0x0bd00bd0, // Lustre
	0x47504653, // GPFS
	0x01161970, // GFS2
	0x6a656a63, // Docker Desktop
}

// Watcher watches directories with inotify. Only Wait may be called at the same time as another
// method.
type Watcher struct {
	fd     int
	file   *os.File
	conn   syscall.RawConn
	dirs   map[int]string // directory paths by watch descriptor
	buffer []byte
}

// Open returns a watcher without directories.
func Open() (*Watcher, error) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("watch for changes: %w; raise fs.inotify.max_user_instances", err)
	}
	w := &Watcher{fd: fd, file: os.NewFile(uintptr(fd), "inotify"), buffer: make([]byte, 64<<10)}
	w.conn, _ = w.file.SyscallConn() // SyscallConn fails only for a nil file
	return w, nil
}

// Close ends all watches, and makes a pending Wait return.
func (w *Watcher) Close() { _ = w.file.Close() } // nothing was written, so the error does not matter

// SetDirs replaces the set of watched directories, and skips paths that do not exist. hasNew
// reports whether any directory was not already watched under the same path.
func (w *Watcher) SetDirs(paths []string) (hasNew bool, err error) {
	dirs := make(map[int]string, len(paths))
	for _, path := range paths {
		watch, err := unix.InotifyAddWatch(w.fd, path, watchedEvents)
		switch {
		case err == unix.ENOENT || err == unix.ENOTDIR:
			continue
		case err == unix.ENOSPC:
			return false, fmt.Errorf("the system cannot watch %d more directories; raise fs.inotify.max_user_watches", len(paths))
		case err != nil:
			return false, fmt.Errorf("watch %s: %w", path, err)
		case dirs[watch] != "" && dirs[watch] != path:
			return false, fmt.Errorf("%s and %s are the same directory", dirs[watch], path)
		case w.dirs[watch] != path:
			hasNew = true
			if isShared(path) {
				return false, errors.New("a shared file system reports no changes")
			}
		}
		dirs[watch] = path
	}
	for watch := range w.dirs {
		if dirs[watch] == "" {
			_, _ = unix.InotifyRmWatch(w.fd, uint32(watch)) // the watch is already gone if its directory was deleted
		}
	}
	w.dirs = dirs
	return hasNew, nil
}

func isShared(path string) bool {
	var about unix.Statfs_t
	return unix.Statfs(path, &about) == nil && slices.Contains(sharedFileSystems, uint32(about.Type))
}

// countQueuedBytes returns the size of the unread events.
func countQueuedBytes(fd int) (int, error) { return unix.IoctlGetInt(fd, unix.TIOCINQ) }

// ReadChanges returns the entries that have changed since the last call. It does not wait. If
// isComplete is false, events were lost and anything may have changed.
func (w *Watcher) ReadChanges() (paths []string, isComplete bool) {
	changed := map[string]bool{}
	// read only what is queued now, so that a busy program cannot keep this loop going
	left, err := countQueuedBytes(w.fd)
	isComplete = err == nil
	for left > 0 {
		n, err := unix.Read(w.fd, w.buffer)
		if err != nil {
			return nil, false
		}
		left -= n
		isComplete = w.addEvents(w.buffer[:n], changed) && isComplete
	}
	return slices.Collect(maps.Keys(changed)), isComplete
}

// addEvents parses a sequence of unix.InotifyEvent and adds their paths to changed. It returns
// false if events may have been lost.
func (w *Watcher) addEvents(events []byte, changed map[string]bool) (isComplete bool) {
	isComplete = true
	for e := range inotify.ParseEvents(events) {
		if e.Mask&(unix.IN_Q_OVERFLOW|unix.IN_UNMOUNT|unix.IN_MOVE_SELF) != 0 {
			isComplete = false
		} else if dir := w.dirs[e.Watch]; dir != "" && e.Name != "" {
			changed[filepath.Join(dir, e.Name)] = true
		}
	}
	return isComplete
}

// Wait returns when there are changes to read, the watcher is closed, or ctx ends. Once a ctx has
// ended, all later calls return at once.
func (w *Watcher) Wait(ctx context.Context) {
	// The errors are ignored, because any error means that Wait should return.
	defer context.AfterFunc(ctx, func() { _ = w.file.SetReadDeadline(time.Now()) })()
	_ = w.conn.Read(func(fd uintptr) bool {
		queued, err := countQueuedBytes(int(fd))
		return queued > 0 || err != nil
	})
}
