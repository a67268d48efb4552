//go:build linux

package userns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// MakeMountPoint makes an empty directory that the container's root user can reach.
func (r *Range) MakeMountPoint() (string, error) {
	dir := r.nextPath()
	return dir, os.Mkdir(dir, 0o700)
}

func (r *Range) nextPath() string {
	r.entries++
	return filepath.Join(r.dir, strconv.Itoa(r.entries))
}

// MapDir returns a path at which the container sees a directory's files with the owners that they have on
// the disk.
func (r *Range) MapDir(dir string) (string, error) {
	namespace, err := mappingNamespace(r.First)
	if err != nil {
		return "", fmt.Errorf("make a user namespace: %w", err)
	}
	target, err := r.MakeMountPoint()
	if err != nil {
		return "", err
	}
	err = bindMount(dir, target, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(namespace.Fd())})
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) {
		err = fmt.Errorf("%w: idmapped mounts need Linux 5.19 and a file system such as ext4, xfs or btrfs", err)
	}
	return target, err
}

// GiveFile changes a file's owner to the host id that stands for the same user in the container,
// and returns a path at which the container can reach the file. Unlike MapDir it works on every
// file system.
func (r *Range) GiveFile(file string) (string, error) {
	var stat unix.Stat_t
	if err := unix.Stat(file, &stat); err != nil {
		return "", &fs.PathError{Op: "stat", Path: file, Err: err}
	}
	target := r.nextPath()
	if err := errors.Join(os.Chown(file, int(r.First+stat.Uid), int(r.First+stat.Gid)), unix.Mknod(target, unix.S_IFREG, 0)); err != nil {
		return "", err
	}
	return target, bindMount(file, target, unix.MountAttr{})
}

// ShowReadOnly returns a path at which the container can read a file or directory, on any file system. Its
// owners have no ids in the container, so even root gets only the permissions for others.
func (r *Range) ShowReadOnly(path string) (target string, _ error) {
	info, err := os.Stat(path)
	if err != nil {
		return "", err
	}
	if info.IsDir() {
		target, err = r.MakeMountPoint()
	} else {
		target = r.nextPath()
		err = unix.Mknod(target, unix.S_IFREG, 0)
	}
	if err != nil {
		return "", err
	}
	return target, bindMount(path, target, unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
}

// bindMount mounts source at target, and clears the flags nosuid, nodev and noexec. The runtime
// sets the flags that it wants, but cannot clear any from inside a user namespace.
func bindMount(source, target string, attr unix.MountAttr) error {
	fd, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err == nil {
		defer unix.Close(fd)
		attr.Attr_clr = unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV | unix.MOUNT_ATTR_NOEXEC
		attr.Propagation = unix.MS_PRIVATE
		err = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &attr)
	}
	if err == nil {
		err = unix.MoveMount(fd, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH)
	}
	if err != nil {
		return &fs.PathError{Op: "mount", Path: source, Err: err}
	}
	return nil
}

// dataOnly are the flags of a mount without programs or devices.
const dataOnly = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC

// AllowProcAndSys lets the runtime mount /proc and /sys for the container. In a user namespace, the
// kernel allows that only if each is already mounted somewhere with nothing mounted over its parts.
// A worker in a container or a hardened systemd unit has no such mounts, so this function makes
// them. The container never sees them.
func (r *Range) AllowProcAndSys() error {
	target, err := r.MakeMountPoint()
	if err != nil {
		return err
	}
	if err := unix.Mount("proc", target, "proc", dataOnly, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	_, err = r.MountSysfs("")
	return err
}

// MountSysfs mounts a read-only /sys and returns its path. It shows the network namespace whose
// file is network or, if that is "", this process's. A container can mount /sys itself only if its
// user namespace owns its network.
func (r *Range) MountSysfs(network string) (string, error) {
	target, err := r.MakeMountPoint()
	if err != nil {
		return "", err
	}
	mount := func() error { return unix.Mount("sysfs", target, "sysfs", unix.MS_RDONLY|dataOnly, "") }
	if network == "" {
		err = mount()
	} else {
		err = runInNetwork(network, mount)
	}
	if err != nil {
		return "", fmt.Errorf("mount /sys: %w", err)
	}
	return target, nil
}

// runInNetwork calls do on a thread that has joined the network namespace that file refers to.
func runInNetwork(file string, do func() error) error {
	network, err := os.Open(file)
	if err != nil {
		return err
	}
	defer network.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // if the thread cannot switch back, it stays locked and ends with this goroutine
		home, err := os.Open("/proc/thread-self/ns/net")
		if err != nil {
			done <- err
			return
		}
		if err = unix.Setns(int(network.Fd()), unix.CLONE_NEWNET); err == nil {
			err = do()
		}
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			// Keep the thread alive: its end would signal the child processes that it has started.
			runtime.UnlockOSThread()
		}
		done <- errors.Join(err, home.Close())
	}()
	return <-done
}

// mappingNamespaces keeps the results of mappingNamespace, because making one takes a process.
var mappingNamespaces = struct {
	sync.Mutex
	byFirst map[uint32]*os.File
}{byFirst: map[uint32]*os.File{}}

// mappingNamespace returns the user namespace that describes the idmapped mounts of a range. Nothing runs in it.
func mappingNamespace(first uint32) (*os.File, error) {
	mappingNamespaces.Lock()
	defer mappingNamespaces.Unlock()
	if f := mappingNamespaces.byFirst[first]; f != nil {
		return f, nil
	}
	// Map one extra id to the host's root. overlayfs creates its own files as that user, and would
	// be read-only without the mapping.
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: int(first), Size: Size}, {ContainerID: Size, HostID: 0, Size: 1}}
	runtime.LockOSThread() // ptrace ties the child to the thread that started it
	defer runtime.UnlockOSThread()
	// With Ptrace, the process stops before its first instruction.
	p, err := os.StartProcess("/proc/self/exe", []string{"weir-userns"}, &os.ProcAttr{Env: []string{}, Sys: &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids, Ptrace: true, Pdeathsig: unix.SIGKILL}})
	if errors.Is(err, unix.ENOSPC) {
		return nil, errors.New("the sysctl user.max_user_namespaces allows no more")
	}
	if err != nil {
		return nil, err
	}
	defer killAndReap(p)
	f, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", p.Pid))
	if err == nil {
		mappingNamespaces.byFirst[first] = f
	}
	return f, err
}

// killAndReap kills a traced process and reaps it. It loops because wait4 also reports the stops of
// a traced process.
func killAndReap(p *os.Process) {
	_ = p.Kill() // safe: the process is our child, and not yet reaped
	for {
		var status unix.WaitStatus
		if _, err := unix.Wait4(p.Pid, &status, 0, nil); !errors.Is(err, unix.EINTR) && (err != nil || !status.Stopped()) {
			break
		}
	}
	_ = p.Release()
}

// Probe returns an error if containers cannot use dir through an idmapped mount.
func Probe(dir string) error {
	r, err := AcquireRange()
	if err != nil {
		return err
	}
	_, err = r.MapDir(dir)
	return errors.Join(err, r.Release())
}
