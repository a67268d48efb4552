package supervise

import (
	"errors"
	"io"
	"os"
	"runtime"
	"time"
)

// drainTimeout is how long to wait for output if a process outside the dead command
// keeps the pipe open.
const drainTimeout = 500 * time.Millisecond

// pipeSize is the most that a pipe can hold.
const pipeSize = 64 << 10

// OutputPipe returns a pipe that a command of any user can open again, as /dev/stderr or
// /dev/fd/N. The kernel checks the pipe's mode then. Other processes gain nothing, because only
// those that may trace the command can reach its descriptors.
func OutputPipe() (read, write *os.File, err error) {
	if read, write, err = os.Pipe(); err != nil {
		return nil, nil, err
	}
	if runtime.GOOS != "linux" { // other systems duplicate the descriptor, and check nothing
		return read, write, nil
	}
	if err := write.Chmod(0o666); err != nil {
		return nil, nil, errors.Join(err, read.Close(), write.Close())
	}
	return read, write, nil
}

// copyOutput copies output until every process has closed the pipe, or until the command
// is dead (then the read deadline passes) and the pipe is empty. If writing fails, it
// kills the command and keeps reading, so that no process blocks.
func (p *process) copyOutput(from *os.File, out io.Writer) (failed error) {
	buf := make([]byte, pipeSize)
	for left := -1; left != 0; {
		n, err := from.Read(buf)
		if n > 0 && failed == nil {
			if _, failed = out.Write(buf[:n]); failed != nil {
				p.stopCommand(0)
			}
		}
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded) && left < 0:
			left = pipeSize // out may have been slow: drain what is left in the pipe
		case err != nil:
			return failed
		case left > 0:
			left = max(0, left-n)
		}
		if left > 0 {
			_ = from.SetReadDeadline(time.Now().Add(drainTimeout))
		}
	}
	return failed
}
