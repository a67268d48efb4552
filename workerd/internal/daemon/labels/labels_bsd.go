//go:build unix && !linux

package labels

import "golang.org/x/sys/unix"

func kernelRelease() string {
	release, _ := unix.Sysctl("kern.osrelease") // on error, the worker has no kernel label
	return release
}
