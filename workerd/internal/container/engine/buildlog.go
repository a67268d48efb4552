//go:build linux

package engine

import (
	"cmp"
	"fmt"
	"io"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/workerd/internal/attempt/sidelog"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// Log is a build's log. Notes always begin on a new line, whatever a command has printed.
type Log struct {
	to       io.Writer
	atStart  bool
	tail     *sidelog.Tail     // the last lines, which are searched for the cause of a failure
	showHint func(line string) // may be nil
	writeErr error             // first error of the underlying writer
}

// NewLog returns a log that writes to out.
func NewLog(out io.Writer) *Log {
	return &Log{to: out, atStart: true, tail: sidelog.NewTail(hintLines)}
}

func (l *Log) Write(p []byte) (int, error) {
	n, err := l.to.Write(p)
	if n > 0 {
		l.atStart = p[n-1] == '\n'
		_, _ = l.tail.Write(p[:n]) // writing to a Tail never fails
	}
	l.writeErr = cmp.Or(l.writeErr, err)
	return n, err
}

// WriteNote writes a line from weir itself, as opposed to a command's output.
func (l *Log) WriteNote(format string, args ...any) error {
	text := fmt.Sprintf(format, args...) + "\n"
	if !l.atStart {
		text = "\n" + text
	}
	if _, err := io.WriteString(l, text); err != nil {
		return fmt.Errorf("write log: %w", err)
	}
	return nil
}

// ReportKilledProcess writes a note if a command succeeded although one of its processes was killed
// for lack of memory.
func (l *Log) ReportKilledProcess(exit container.Exit) error {
	if exit.Code != 0 || !exit.HadMemoryKill() {
		return nil
	}
	if exit.MachineOutOfMemory {
		return l.WriteNote("[the command succeeded, but one of its processes was killed because the worker ran out of memory]")
	}
	return l.WriteNote("[the command succeeded, but one of its processes was killed at the memory limit of %v]",
		bytesize.Size(exit.OutOfMemory))
}
