package supervise

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// A view is a command's own picture of the machine: the mounts, the network and the IPC objects that it sees
// in place of the host's. This file runs in the supervisor, the helper process that starts the command, except
// for ProbeView. The supervisor gives one of its threads the view, and the command inherits it from that thread.
//
// In this file, files are the descriptors that have come with the order to start the command. The last one
// is the namespace of View.Network, if the view has one.

// ProbeView returns an error if commands cannot have the view v on this machine.
func (r *Runner) ProbeView(ctx context.Context, v View) error {
	_, err := r.Run(ctx, Command{Argv: []string{"probe"}, Dir: "/", View: v, probe: true}, io.Discard)
	return err
}

// runInView runs a command from a new thread, which enters the view. Namespaces belong to a thread,
// and this thread ends with the command, so nothing of the view is left for the next command.
func (s *supervisor) runInView(c startOrder, files []int) report {
	// A view needs a mode with namespaces. The exception is the mode Runtime, whose command is a container
	// runtime such as runc: it accepts a view that only sets the network or the 32-bit personality.
	if !s.mode.HasNamespaces() && (s.mode != Runtime || !c.View.suitsRuntime()) {
		return report{Broken: fmt.Sprintf("a %s cannot give a command its own mounts or network", s.mode)}
	}
	done := make(chan report)
	go func() {
		runtime.LockOSThread() // never unlocked, which ends the thread
		var rep report
		if err := s.enterView(c, files); err != nil {
			rep.Broken = err.Error() // the supervisor has failed, not the command
		} else if !c.Probe {
			rep = s.superviseCommand(c, files)
		}
		// Go never ends the main thread, so it would keep the view. Unfit makes the caller use a new supervisor
		// for the next command.
		rep.Unfit = unix.Gettid() == unix.Getpid()
		done <- rep
	}()
	return <-done
}

// enterView gives the calling thread the command's view.
func (s *supervisor) enterView(c startOrder, files []int) error {
	if err := s.restrictThread(); err != nil {
		return err
	}
	if c.View.Network != "" {
		// The network namespace is the last of the files.
		if err := unix.Setns(files[len(files)-1], unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("join the network namespace %s: %w", c.View.Network, err)
		}
	}
	if c.View.Is32Bit {
		if err := set32BitPersonality(); err != nil {
			return err
		}
	}
	if s.mode == Runtime { // The container runtime makes its own mounts.
		return nil
	}
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("make a mount namespace: %w", err)
	}
	if c.View.PrivateIPC {
		if err := separateIPC(); err != nil {
			return err
		}
	}
	if c.View.ClearKeys && c.User != nil {
		clearUserKeys(c.User.Uid)
	}
	if c.mayUseTerminals() {
		if err := mountOwnTerminals(); err != nil {
			return err
		}
	}
	return mountView(c)
}

// set32BitPersonality applies to this thread and its children. A CPU without a 32-bit mode answers EINVAL.
// Only an emulator runs such programs there, and it answers uname itself.
func set32BitPersonality() error {
	const perLinux32 = 0x0008
	if _, _, errno := unix.RawSyscall(unix.SYS_PERSONALITY, perLinux32, 0, 0); errno != 0 && errno != unix.EINVAL {
		return fmt.Errorf("switch to the 32-bit personality, which LockPersonality in a systemd unit forbids: %w", errno)
	}
	return nil
}

// readIPCLimits returns the limits of the calling thread's IPC namespace, by the names of their files.
func readIPCLimits() map[string][]byte {
	files, _ := filepath.Glob("/proc/sys/fs/mqueue/*") // the pattern is valid
	for _, name := range []string{"msgmax", "msgmnb", "msgmni", "sem", "shmall", "shmmax", "shmmni"} {
		files = append(files, "/proc/sys/kernel/"+name)
	}
	limits := map[string][]byte{}
	for _, file := range files {
		if value, err := os.ReadFile(file); err == nil {
			limits[file] = value
		}
	}
	return limits
}

// separateIPC gives the calling thread its own IPC objects and session keyring.
func separateIPC() error {
	machineLimits := readIPCLimits()
	if err := unix.Unshare(unix.CLONE_NEWIPC); err != nil {
		return fmt.Errorf("make an IPC namespace: %w", err)
	}
	// A new namespace has the kernel's default limits. An ordinary user's worker may not change them, and
	// its jobs must still run.
	for file, value := range machineLimits {
		_ = os.WriteFile(file, value, 0)
	}
	if _, err := os.Stat("/dev/mqueue"); err == nil {
		// Mount /dev/mqueue again, because it shows the queues of the namespace that mounted it.
		if err := unix.Mount("mqueue", "/dev/mqueue", "mqueue", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
			return fmt.Errorf("mount a private /dev/mqueue: %w", err)
		}
	}
	// Ignore ENOSYS and EPERM: if keyrings are missing or forbidden, commands cannot use them
	// either.
	_, err := unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0)
	if err != nil && !errors.Is(err, unix.ENOSYS) && !errors.Is(err, unix.EPERM) {
		return fmt.Errorf("make a session keyring: %w", err)
	}
	return nil
}

// clearUserKeys empties a user's keyrings, which outlive the user's processes. Only that user may
// do so, so a thread switches to the user, and ends afterwards. Errors are ignored; otherwise a
// command that locks its keyring would make later commands fail.
func clearUserKeys(uid uint32) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, which ends the thread
		if unix.Gettid() == unix.Getpid() {
			clearUserKeys(uid) // retry on another thread, since Go never ends the main thread
			runtime.UnlockOSThread()
			return
		}
		if _, _, errno := unix.RawSyscall(sysSetresuid, uintptr(uid), uintptr(uid), 0); errno != 0 {
			return
		}
		persistent, _ := unix.KeyctlInt(unix.KEYCTL_GET_PERSISTENT, -1, unix.KEY_SPEC_THREAD_KEYRING, 0, 0)
		for _, ring := range []int{unix.KEY_SPEC_USER_KEYRING, unix.KEY_SPEC_USER_SESSION_KEYRING, persistent} {
			_, _ = unix.KeyctlInt(unix.KEYCTL_CLEAR, ring, 0, 0, 0)
		}
	}()
	<-done
}

// mountView makes the command's mounts. Each step covers what the earlier ones show:
//
//  1. The directories of Hide become empty. Only their subdirectories in Keep stay, one also under its Alias.
//  2. Mounts put other files or directories in the place of the host's, such as a private /tmp.
//  3. Shared brings back the paths that step 2 has covered.
//
// A path that a step covers can no longer be opened, so each source is opened before that step.
func mountView(c startOrder) error {
	var held heldPaths
	defer func() { closeAll(held) }()

	// Open the sources of Mounts first, since they may be in hidden directories. A tmpfs has no source.
	sources := make([]string, len(c.View.Mounts))
	for i, m := range c.View.Mounts {
		var err error
		if m.Source == "" {
			continue
		}
		if sources[i], err = held.holdPath(m.Source); err != nil {
			return err
		}
	}

	// hideDir adds descriptors to held too, only to have them closed.
	for _, dir := range c.Hide {
		if err := hideDir(dir, c.Keep, c.Alias, (*[]int)(&held)); err != nil {
			return fmt.Errorf("hide %s: %w", dir, err)
		}
	}

	// Open the shared paths after the hiding, so that hidden paths stay hidden. A missing one gets "".
	shared := make([]string, len(c.View.Shared))
	for i, path := range c.View.Shared {
		var err error
		if shared[i], err = held.holdPath(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for i, m := range c.View.Mounts {
		if err := mountOver(sources[i], m); err != nil {
			return fmt.Errorf("mount a private %s: %w", m.Target, err)
		}
	}
	for i, path := range c.View.Shared {
		if shared[i] == "" {
			continue
		}
		if err := uncoverPath(shared[i], path); err != nil {
			return fmt.Errorf("share %s: %w", path, err)
		}
	}
	return nil
}

// heldPaths are descriptors of files that stay reachable after mounts have covered them.
type heldPaths []int

// holdPath returns a path that leads to the file until the descriptors are closed.
func (h *heldPaths) holdPath(path string) (string, error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", &fs.PathError{Op: "open", Path: path, Err: err}
	}
	*h = append(*h, fd)
	return fdPath(fd), nil
}

// mountOver mounts source over the target of m. If source is "", it mounts a new tmpfs.
func mountOver(source string, m Mount) error {
	if source == "" {
		return unix.Mount("tmpfs", m.Target, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=1777")
	}
	if err := unix.Mount(source, m.Target, "", unix.MS_BIND, ""); err != nil || !m.ReadOnly {
		return err
	}
	var now unix.Statfs_t
	if err := unix.Statfs(m.Target, &now); err != nil {
		return err
	}
	// a remount in a user namespace may not drop these flags
	locked := uintptr(now.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
	return unix.Mount("", m.Target, "", locked|unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
}

// uncoverPath mounts source, with the mounts below it, at path, unless path still leads to it.
func uncoverPath(source, path string) error {
	if isCovered, err := prepareMountPoint(source, path); err != nil || !isCovered {
		return err
	}
	return unix.Mount(source, path, "", unix.MS_BIND|unix.MS_REC, "")
}

// prepareMountPoint makes path if it is missing. isCovered is false if path already leads to source.
func prepareMountPoint(source, path string) (isCovered bool, err error) {
	was, err := os.Stat(source)
	if err != nil {
		return false, err
	}
	now, err := os.Stat(path)
	switch {
	case err == nil && os.SameFile(was, now):
		return false, nil
	case err == nil:
	case was.IsDir():
		err = os.MkdirAll(path, 0o755)
	default:
		if err = os.MkdirAll(filepath.Dir(path), 0o755); err == nil {
			err = os.WriteFile(path, nil, 0o600)
		}
	}
	return true, err
}
