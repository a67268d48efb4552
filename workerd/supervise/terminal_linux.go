package supervise

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// mountOwnTerminals gives the calling thread's mounts a /dev/pts of their own. Otherwise other commands of
// the same user could open a command's terminal, and read what is typed.
func mountOwnTerminals() error {
	err := unix.Mount("devpts", "/dev/pts", "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, "newinstance,ptmxmode=0666,mode=0600")
	if err == nil {
		err = unix.Mount("/dev/pts/ptmx", "/dev/ptmx", "", unix.MS_BIND, "")
	}
	if err != nil {
		return fmt.Errorf("mount a private /dev/pts: %w", err)
	}
	return nil
}

// enableUTF8 makes the erase key of a terminal remove a whole character, not its last byte.
func enableUTF8(fd int) error {
	modes, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return err
	}
	modes.Iflag |= unix.IUTF8
	return unix.IoctlSetTermios(fd, unix.TCSETS, modes)
}
