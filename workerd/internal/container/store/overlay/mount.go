//go:build linux

package overlay

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/retry"
)

// mountFunc mounts an overlay of the layers in lowers, which lists the uppermost first. If writable
// is set, m.upper becomes a writable layer above them; otherwise the mount is read-only.
type mountFunc func(m *mount, lowers []string, writable bool) error

// mount is a private directory with a new upper layer and a mount point.
type mount struct {
	store      *Store
	dir        string
	upper      string
	merged     string
	mounted    bool
	lowers     []string // the lower layers; set only for a writable mount
	generation int      // number of the current scratch directory; see mountAgain
}

func (s *Store) prepareMount() (*mount, error) {
	dir, err := s.Work()
	if err != nil {
		return nil, err
	}
	m := &mount{store: s, dir: dir, upper: filepath.Join(dir, "layer", "fs"), merged: filepath.Join(dir, "merged")}
	for _, d := range []string{filepath.Dir(m.upper), m.upper, m.merged, m.scratchDir()} {
		if err := os.Mkdir(d, 0o755); err != nil {
			return nil, errors.Join(err, m.cleanUp())
		}
	}
	if err := os.Chmod(m.upper, 0o755); err != nil { // Builds see this mode, so the umask must not affect it.
		return nil, errors.Join(err, m.cleanUp())
	}
	return m, nil
}

func (m *mount) scratchDir() string {
	return filepath.Join(m.dir, "scratch"+strconv.Itoa(m.generation))
}

// mountLayers mounts lowers: see mountFunc.
func (m *mount) mountLayers(lowers []string, writable bool) error {
	if writable {
		if err := copyRootAttributes(lowers[0], m.upper); err != nil {
			return err
		}
	}
	err := m.store.mountFunc(m, lowers, writable)
	m.mounted = err == nil
	if m.mounted && writable {
		m.lowers = lowers
		m.store.drafts.Store(m.merged, m)
	}
	return err
}

// mountWithFsopen mounts with fsopen and fsconfig, which take layers one by one.
func mountWithFsopen(m *mount, lowers []string, writable bool) error {
	fsfd, err := unix.Fsopen("overlay", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return fmt.Errorf("this kernel has no overlayfs, or no fsopen: %w", err)
	}
	defer unix.Close(fsfd)
	set := func(key, value string) {
		if err == nil {
			if err = unix.FsconfigSetString(fsfd, key, value); err != nil {
				err = fmt.Errorf("overlayfs option %s=%s: %w%s", key, value, err, kernelMessage(fsfd))
			}
		}
	}
	for _, l := range lowers {
		set("lowerdir+", l)
	}
	set("metacopy", "off")
	set("index", "off")
	if !writable {
		set("redirect_dir", "follow")
	} else {
		set("upperdir", m.upper)
		set("workdir", m.scratchDir())
		set("redirect_dir", "on") // without this option, directories of the base cannot be renamed
		if err == nil {
			// Builds need no fsync, because a crash discards them. Without this, unmounting
			// would sync the whole disk.
			err = unix.FsconfigSetFlag(fsfd, "volatile")
		}
	}
	if err != nil {
		return err
	}
	return m.attachFilesystem(fsfd, writable)
}

// copyRootAttributes gives a new layer's root directory the owner and mode of the root of the layer
// below, since an overlay shows those of its uppermost layer.
func copyRootAttributes(lower, upper string) error {
	var stat unix.Stat_t
	if err := unix.Stat(lower, &stat); err != nil {
		return &fs.PathError{Op: "stat", Path: lower, Err: err}
	}
	return errors.Join(os.Chown(upper, int(stat.Uid), int(stat.Gid)), unix.Chmod(upper, stat.Mode&0o7777))
}

func (m *mount) attachFilesystem(fsfd int, writable bool) error {
	if err := unix.FsconfigCreate(fsfd); err != nil {
		return fmt.Errorf("mount overlayfs: %w%s", err, kernelMessage(fsfd))
	}
	flags := 0
	if !writable {
		flags = unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV
	}
	fd, err := unix.Fsmount(fsfd, unix.FSMOUNT_CLOEXEC, flags)
	if err != nil {
		return fmt.Errorf("mount overlayfs: %w%s", err, kernelMessage(fsfd))
	}
	defer unix.Close(fd)
	if err := unix.MoveMount(fd, "", unix.AT_FDCWD, m.merged, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return &fs.PathError{Op: "mount", Path: m.merged, Err: err}
	}
	return nil
}

// kernelMessage returns the kernel's explanation of the last failure.
func kernelMessage(fsfd int) string {
	text := make([]byte, 4096)
	n, err := unix.Read(fsfd, text)
	if err != nil || n <= 2 {
		return ""
	}
	return " (" + strings.TrimSpace(string(text[2:n])) + ")" // without the prefix "e ", "w " or "i "
}

// busyTimeout is how long unmount waits for open files to be closed. Files can stay open briefly
// because each process that the worker starts holds copies of the worker's file descriptors between
// fork and exec.
const busyTimeout = 30 * time.Second

func (m *mount) unmount() error {
	if !m.mounted {
		return nil
	}
	err := unix.Unmount(m.merged, 0)
	backoff := retry.Backoff{Min: time.Millisecond, Max: 100 * time.Millisecond}
	for began := time.Now(); errors.Is(err, unix.EBUSY) && time.Since(began) < busyTimeout; {
		time.Sleep(backoff.Next())
		err = unix.Unmount(m.merged, 0)
	}
	if err != nil {
		return &fs.PathError{Op: "unmount", Path: m.merged, Err: err}
	}
	m.mounted = false
	return nil
}

// cleanUp unmounts and removes the directory, even if it is busy.
func (m *mount) cleanUp() error {
	m.store.drafts.Delete(m.merged)
	if m.mounted {
		if err := unix.Unmount(m.merged, unix.MNT_DETACH); err != nil {
			return &fs.PathError{Op: "unmount", Path: m.merged, Err: err}
		}
		m.mounted = false
	}
	return m.store.Discard(m.dir)
}
