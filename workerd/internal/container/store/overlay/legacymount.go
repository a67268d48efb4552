//go:build linux

package overlay

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// mountLegacy mounts with mount(2), for kernels before 6.8. Its options must fit into 4 KB, so
// the layers get short names: links in the working directory of this thread.
func mountLegacy(m *mount, lowers []string, writable bool) error {
	links := filepath.Join(m.dir, "layers")
	if err := os.Mkdir(links, 0o700); err != nil {
		return err
	}
	names := make([]string, len(lowers))
	for i, l := range lowers {
		names[i] = strconv.FormatInt(int64(i), 36)
		if err := os.Symlink(l, filepath.Join(links, names[i])); err != nil {
			return err
		}
	}
	options := "metacopy=off,index=off,lowerdir=" + strings.Join(names, ":")
	flags := uintptr(unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV)
	if writable {
		options += ",redirect_dir=on,volatile,upperdir=../layer/fs,workdir=../" + filepath.Base(m.scratchDir())
		flags = 0
	} else {
		options += ",redirect_dir=follow"
	}
	err := runInDir(links, func() error { return unix.Mount("overlay", m.merged, "overlay", flags, options) })
	if err != nil {
		return fmt.Errorf("mount overlayfs with %s: %w (see dmesg for the reason)", options, err)
	}
	return os.RemoveAll(links)
}

// runInDir calls do in a thread that has dir as its working directory.
func runInDir(dir string, do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with this function
		err := unix.Unshare(unix.CLONE_FS)
		if err == nil {
			err = unix.Chdir(dir)
		}
		if err == nil {
			err = do()
		}
		done <- err
	}()
	return <-done
}
