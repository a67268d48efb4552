//go:build linux

package chaostest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/local"
)

// The ioctl requests FIFREEZE and FITHAW.
const (
	freezeDisk = 0xc0045877
	thawDisk   = 0xc0045878
)

func (w *world) mountTmpfs(dir string) {
	w.Must(errors.Join(os.MkdirAll(dir, 0o700), syscall.Mount("weir", dir, "tmpfs", 0, "size=4g,mode=0700")))
	w.t.Cleanup(func() { w.Must(syscall.Unmount(dir, syscall.MNT_DETACH)) })
}

// disk is an ext4 file system on a loop device, whose image is in memory.
type disk struct {
	dir, image string
	// root is an open handle of dir. The disk is frozen and shut down only through this handle,
	// because a path could end up on one of the machine's real disks.
	root    *os.File
	unmount func()
}

// makeDisk mounts a new file system at a new directory.
func (w *world) makeDisk(dir string, mode os.FileMode) *disk {
	return w.makeDiskOfSize(dir, mode, 4<<30)
}

func (w *world) makeDiskOfSize(dir string, mode os.FileMode, bytes int64, mkfsOptions ...string) *disk {
	d := &disk{dir: dir, image: filepath.Join(dir+"-image", "ext4")}
	w.mountTmpfs(filepath.Dir(d.image))
	w.Must(syscall.Mount("", filepath.Dir(d.image), "", syscall.MS_REMOUNT, fmt.Sprint("size=", bytes)))
	w.runShell("mkfs.ext4 -q -m 0 -T default %s '%s' %dk", strings.Join(mkfsOptions, " "), d.image, bytes>>10)
	w.mountDisk(d)
	w.t.Cleanup(func() { d.unmount() })
	w.Must(errors.Join(d.root.Chmod(mode), d.root.Sync()))
	return d
}

func (w *world) mountDisk(d *disk) {
	w.runShell("mkdir '%[2]s'; mount -o loop,noatime,noinit_itable '%[1]s' '%[2]s'", d.image, d.dir)
	root, err := os.Open(d.dir)
	w.Must(err)
	var own, parent unix.Stat_t
	w.Must(errors.Join(unix.Fstat(int(root.Fd()), &own), unix.Stat(filepath.Dir(d.dir), &parent)))
	if own.Dev == parent.Dev {
		w.t.Fatalf("%s is not a file system of its own", d.dir)
	}

	// No signal can kill a process that waits for a frozen disk. This helper process thaws the disk
	// if the test process is killed.
	thaw := exec.Command("sh", "-c", "read end; fsfreeze --unfreeze /proc/self/fd/3 || true")
	thaw.ExtraFiles, thaw.SysProcAttr = []*os.File{root}, &syscall.SysProcAttr{Setsid: true}
	alive, err := thaw.StdinPipe()
	w.Must(errors.Join(err, thaw.Start()))
	d.root = root
	d.unmount = sync.OnceFunc(func() {
		// Removing the directory also unmounts the disk in the namespaces of workers and builds.
		w.Must(errors.Join(alive.Close(), thaw.Wait(), root.Close(), syscall.Unmount(d.dir, syscall.MNT_DETACH), os.Remove(d.dir)))
	})
}

// hangDisk blocks all writes of a node for a time.
func (s injection) hangDisk(n *local.Node, length time.Duration) {
	disk := int(s.disks[n.Name].root.Fd())
	s.Must(unix.IoctlSetInt(disk, freezeDisk, 0))
	<-time.After(length)
	s.Must(unix.IoctlSetInt(disk, thawDisk, 0))
}

// slowDisk lets writes through only a few times a second.
func (s injection) slowDisk() {
	for begun := time.Now(); time.Since(begun) < 2*s.length; <-time.After(2 * time.Millisecond) {
		s.hangDisk(s.node, s.length/10)
	}
}

// fillDisk allocates all free blocks to an unnamed file.
func (s injection) fillDisk() {
	disk, ok := s.disks[s.node.Name]
	if !ok {
		s.shrinkTmpfs()
		return
	}
	filler, err := unix.Openat(int(disk.root.Fd()), ".", unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	s.Must(err)
	for size, step := int64(0), int64(1<<30); step >= 4096; {
		if err := unix.Fallocate(filler, 0, size, step); errors.Is(err, unix.ENOSPC) {
			step /= 8
		} else {
			s.Must(err)
			size += step
		}
	}
	s.holdFault()
	s.Must(unix.Close(filler))
}

// shrinkTmpfs shrinks a tmpfs to its current usage.
func (s injection) shrinkTmpfs() {
	disk := s.node.DataDir()
	s.waitFor(func() error { // retry, because the node keeps writing
		var fs syscall.Statfs_t
		s.Must(syscall.Statfs(disk, &fs))
		return syscall.Mount("", disk, "", syscall.MS_REMOUNT, fmt.Sprint("nr_blocks=", fs.Blocks-fs.Bfree))
	})
	s.holdFault()
	s.Must(syscall.Mount("", disk, "", syscall.MS_REMOUNT, "size=4g"))
}
