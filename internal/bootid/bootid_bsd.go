//go:build darwin || freebsd || netbsd || openbsd || dragonfly

package bootid

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// askSystem falls back on the time of the start, which also moves when the clock is set.
func askSystem() (string, error) {
	if id, err := unix.Sysctl("kern.bootsessionuuid"); err == nil {
		return id, nil
	}
	started, err := unix.SysctlRaw("kern.boottime")
	return fmt.Sprintf("%x", started), err
}
