//go:build unix

package portrelay

import (
	"os"
	"syscall"
)

// usePoller makes a pipe non-blocking, so that it uses Go's poller. A thread that blocks in a read
// or write would hold the relay's only CPU (GOMAXPROCS is 1).
func usePoller(pipe *os.File) *os.File {
	fd := pipe.Fd()
	if syscall.SetNonblock(int(fd), true) != nil {
		return pipe
	}
	return os.NewFile(fd, pipe.Name())
}
