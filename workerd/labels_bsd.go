//go:build unix && !linux

package workerd

import "golang.org/x/sys/unix"

func kernelRelease() string {
	release, _ := unix.Sysctl("kern.osrelease") // without it, there is no label
	return release
}
