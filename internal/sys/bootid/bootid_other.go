//go:build !windows && !darwin && !freebsd && !netbsd && !openbsd && !dragonfly

package bootid

import "os"

// AskSystem returns the kernel's boot id. Stored ids end with its newline, so that must stay.
func AskSystem() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(id), err
}
