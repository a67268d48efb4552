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

// ProbeView returns why commands cannot have a view here, or nil.
func (r *Runner) ProbeView(ctx context.Context, v View) error {
	_, err := r.Run(ctx, Command{Argv: []string{"probe"}, Dir: "/", View: v, probe: true}, io.Discard)
	return err
}

// runInView runs a command from a new thread, which enters the view. Namespaces belong to a thread, and
// this one ends with the command, so nothing is left for the next.
func (s *supervisor) runInView(c startOrder, files []int) report {
	if !s.mode.HasNamespaces() && (s.mode != Runtime || !c.View.hasOnlyNetwork()) {
		return report{Broken: fmt.Sprintf("a %s cannot give a command its own mounts or network", s.mode)}
	}
	done := make(chan report)
	go func() {
		runtime.LockOSThread() // never unlocked, which ends the thread
		var rep report
		if err := s.enterView(c, files); err != nil {
			rep.Broken = err.Error()
		} else if !c.Probe {
			rep = s.superviseCommand(c, files)
		}
		rep.Unfit = unix.Gettid() == unix.Getpid() // Go never ends the first thread
		done <- rep
	}()
	return <-done
}

func (s *supervisor) enterView(c startOrder, files []int) error {
	if err := s.restrictThread(); err != nil {
		return err
	}
	if c.View.Network != "" {
		if err := unix.Setns(files[len(files)-1], unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("join the network namespace %s: %w", c.View.Network, err)
		}
	}
	if s.mode == Runtime { // which makes its own mounts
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

func separateIPC() error {
	if err := unix.Unshare(unix.CLONE_NEWIPC); err != nil {
		return fmt.Errorf("make an IPC namespace: %w", err)
	}
	if _, err := os.Stat("/dev/mqueue"); err == nil { // it shows the queues of the namespace that mounted it
		if err := unix.Mount("mqueue", "/dev/mqueue", "mqueue", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
			return fmt.Errorf("mount a private /dev/mqueue: %w", err)
		}
	}
	// Where keyrings are missing or forbidden, commands cannot use them either.
	_, err := unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0)
	if err != nil && !errors.Is(err, unix.ENOSYS) && !errors.Is(err, unix.EPERM) {
		return fmt.Errorf("make a session keyring: %w", err)
	}
	return nil
}

// clearUserKeys empties a user's keyrings, which outlive its processes. Only that user can, so a thread
// becomes it, and ends. Errors are ignored, or a command that locks its keyring would stop later ones.
func clearUserKeys(uid uint32) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked
		if unix.Gettid() == unix.Getpid() {
			clearUserKeys(uid) // on another thread, since Go never ends the first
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

// mountView hides the command's directories, and makes the mounts of its view.
func mountView(c startOrder) error {
	var held heldPaths
	defer func() { closeAll(held) }()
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
	for _, dir := range c.Hide {
		if err := hideDir(dir, c.Keep, c.Alias, (*[]int)(&held)); err != nil {
			return fmt.Errorf("hide %s: %w", dir, err)
		}
	}
	shared := make([]string, len(c.View.Shared)) // opened now, so that what is hidden stays so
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
	locked := uintptr(now.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC) // a user namespace may not drop these
	return unix.Mount("", m.Target, "", locked|unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
}

// uncoverPath mounts source, with the mounts below it, at path, unless path still leads to it.
func uncoverPath(source, path string) error {
	was, err := os.Stat(source)
	if err != nil {
		return err
	}
	now, err := os.Stat(path)
	switch {
	case err == nil && os.SameFile(was, now):
		return nil
	case err == nil:
	case was.IsDir():
		err = os.MkdirAll(path, 0o755)
	default:
		if err = os.MkdirAll(filepath.Dir(path), 0o755); err == nil {
			err = os.WriteFile(path, nil, 0o600)
		}
	}
	if err != nil {
		return err
	}
	return unix.Mount(source, path, "", unix.MS_BIND|unix.MS_REC, "")
}
