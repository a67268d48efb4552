//go:build unix

package portrelay

import (
	"os"
	"syscall"
)

// usePoller returns a pipe whose calls do not block a thread. Such a thread would hold the only processor.
func usePoller(pipe *os.File) *os.File {
	fd := pipe.Fd()
	if syscall.SetNonblock(int(fd), true) != nil {
		return pipe
	}
	return os.NewFile(fd, pipe.Name())
}
