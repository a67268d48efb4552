package dirsync

import (
	"fmt"
	"os"
	"path"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/sys/inotify"
	"github.com/weirbuild/weir/internal/tree"
)

// Linux records no access time for a file that is cloned, or read through a read-only mount or as the lower layer of
// an overlay. inotify reports these reads. It cannot replace access times: it misses symbolic links and reads through
// other hard links, and loses events when its queue overflows.

// readWatch learns from inotify which files are read in the directories of the sources.
type readWatch struct {
	dirs   map[int]string // by watch descriptor
	isRead map[inotify.Event]bool
}

// watchReads begins to watch the directories among files. The caller must call end, which returns the names that were
// read meanwhile; some may be missing. end is nil if the system refuses a watch.
func watchReads(root *os.Root, files []tree.File) (end func() map[string]bool) {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return nil
	}
	queue := os.NewFile(uintptr(fd), "inotify")
	w := &readWatch{dirs: map[int]string{}, isRead: map[inotify.Event]bool{}}
	if err := w.addWatches(fd, root, files); err != nil {
		_ = queue.Close() // This frees all watches. They may be the user's last ones, which jobs need too.
		return nil
	}
	var reader sync.WaitGroup
	reader.Go(func() { w.readEvents(queue.Read) }) // The kernel's queue is short.
	return func() map[string]bool {
		defer queue.Close()
		_ = queue.SetReadDeadline(time.Now()) // the file is open and can be polled
		reader.Wait()
		w.readEvents(func(b []byte) (int, error) { return unix.Read(fd, b) })
		names := map[string]bool{}
		for e := range w.isRead {
			names[path.Join(w.dirs[e.Watch], e.Name)] = true
		}
		return names
	}
}

func (w *readWatch) addWatches(fd int, root *os.Root, files []tree.File) error {
	top, err := root.Open(".")
	if err != nil {
		return err
	}
	defer top.Close()
	dirs := []string{"."}
	for i := range files {
		if f := &files[i]; f.Type == tree.Directory && !tree.IsInGit(f.Name) {
			dirs = append(dirs, f.Name)
		}
	}
	for _, dir := range dirs {
		watch, err := unix.InotifyAddWatch(fd, fmt.Sprintf("/proc/self/fd/%d/%s", top.Fd(), dir), unix.IN_ACCESS|unix.IN_ONLYDIR|unix.IN_DONT_FOLLOW)
		if err == nil {
			w.dirs[watch] = dir
		} else if !tree.IsGone(err) {
			return err
		}
	}
	return nil
}

// readEvents records the reads of files, until read fails.
func (w *readWatch) readEvents(read func([]byte) (int, error)) {
	buffer := make([]byte, 64<<10)
	for n, err := read(buffer); err == nil; n, err = read(buffer) {
		for e := range inotify.ParseEvents(buffer[:n]) {
			if e.Mask == unix.IN_ACCESS { // The event of a directory has more bits.
				w.isRead[e] = true
			}
		}
	}
}
