//go:build !windows && !darwin && !freebsd && !netbsd && !openbsd && !dragonfly

package bootid

import "os"

func askSystem() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(id), err
}
