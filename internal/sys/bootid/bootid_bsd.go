//go:build darwin || freebsd || netbsd || openbsd || dragonfly

package bootid

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// AskSystem returns the kernel's boot session UUID. Without one, it falls back on the boot time,
// which also changes when the clock is set.
func AskSystem() (string, error) {
	if id, err := unix.Sysctl("kern.bootsessionuuid"); err == nil {
		return id, nil
	}
	started, err := unix.SysctlRaw("kern.boottime")
	return fmt.Sprintf("%x", started), err
}
