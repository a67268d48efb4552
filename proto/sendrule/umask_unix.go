//go:build unix

package sendrule

import (
	"io/fs"
	"syscall"
)

// startUmask is the umask with which weir was started. Reading it means setting it, so that happens
// before any goroutine can create a file.
var startUmask = readUmask()

func readUmask() fs.FileMode {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	return fs.FileMode(mask)
}
