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

const (
	// readSize is a little less than a pipe usually holds, so that a full read fits into two of a
	// console's messages, and needs no third.
	readSize    = 63 << 10
	maxPipeSize = 1 << 20 // the most that a pipe holds after a program has enlarged it
)

// OutputPipe returns a pipe that a command of any user can open again, as /dev/stdin, /dev/stderr
// or /dev/fd/N. The kernel checks the pipe's mode for that, so the mode is 0666. This gives other
// processes no access, because only those that may trace the command can reach its descriptors.
func OutputPipe() (read, write *os.File, err error) {
	if read, write, err = os.Pipe(); err != nil {
		return nil, nil, err
	}
	if runtime.GOOS != "linux" { // Other systems just duplicate the descriptor, and do not check the mode.
		return read, write, nil
	}
	if err := write.Chmod(0o666); err != nil {
		return nil, nil, errors.Join(err, read.Close(), write.Close())
	}
	return read, write, nil
}

// copyOutput copies output until every process has closed the file, or until the process has ended and
// the file is empty. If writing fails, it kills the process and keeps reading, so that nothing blocks.
func (r *relay) copyOutput(from *os.File, out io.Writer) {
	defer r.afterEnd(func(copied <-chan struct{}) { limitReads(from, copied) })()
	buf := make([]byte, readSize)
	var failed error
	for left := -1; left != 0 && (failed == nil || !r.hasEnded()); {
		n, err := from.Read(buf)
		if n > 0 && failed == nil {
			_, failed = out.Write(buf[:n])
			if failed != nil {
				r.failAndKill(failed)
			}
		}
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded) && left < 0:
			left = maxPipeSize // out may have been slow: drain what is left in the pipe
		case err != nil:
			return
		case left > 0:
			left = max(0, left-n)
		}
		if left > 0 {
			_ = from.SetReadDeadline(time.Now().Add(drainTimeout))
		}
	}
}
