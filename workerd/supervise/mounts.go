//go:build linux

package supervise

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// isolateMounts gives this namespace a /proc that shows only its own processes. New mounts on
// the host still appear here, but not the reverse.
func isolateMounts() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("separate mounts: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("mount a private /proc: %w", err)
	}
	return nil
}

// hideAll hides dirs until show is called. Call show also after an error. If it fails,
// the directories stay hidden from later commands.
func hideAll(dirs, keep []string, alias Alias) (show func() error, err error) {
	var covers []int
	show = func() error {
		var errs []error
		for _, fd := range covers {
			// Unmount by descriptor: the path may name another directory by now.
			errs = append(errs, unix.Unmount(fdPath(fd), unix.MNT_DETACH), unix.Close(fd))
		}
		return errors.Join(errs...)
	}
	for _, dir := range dirs {
		if err := hideDir(dir, keep, alias, &covers); err != nil {
			return show, fmt.Errorf("hide %s: %w", dir, err)
		}
	}
	return show, nil
}

func fdPath(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// hideDir mounts an empty read-only file system over dir, in which only direct
// subdirectories from keep are visible. It adds the new file system's root to covers.
func hideDir(dir string, keep []string, alias Alias, covers *[]int) error {
	kept := map[string]int{}
	for _, k := range keep {
		if filepath.Dir(k) != filepath.Clean(dir) {
			continue
		}
		fd, err := unix.Open(k, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open %s: %w", k, err)
		}
		defer unix.Close(fd)
		kept[k] = fd
		if k == alias.Dir {
			kept[alias.Path] = fd
		}
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV
	if err := unix.Mount("tmpfs", dir, "tmpfs", flags, "mode=0711,size=64k"); err != nil {
		return err
	}
	cover, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH))
	}
	*covers = append(*covers, cover)
	for k, fd := range kept {
		if err := os.Mkdir(k, 0o711); err != nil {
			return err
		}
		if err := unix.Mount(fdPath(fd), k, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("show %s: %w", k, err)
		}
	}
	return unix.Mount("", dir, "", flags|unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
}
