//go:build linux

package obuilder

import (
	"cmp"
	"fmt"
	"io"

	"github.com/weirbuild/weir/internal/bytesize"
)

// buildLog is a build's log. Notes always begin on a new line, whatever a command has printed.
type buildLog struct {
	to       io.Writer
	atStart  bool
	writeErr error // first error of the underlying writer
}

func (l *buildLog) Write(p []byte) (int, error) {
	n, err := l.to.Write(p)
	if n > 0 {
		l.atStart = p[n-1] == '\n'
	}
	l.writeErr = cmp.Or(l.writeErr, err)
	return n, err
}

func (l *buildLog) writeNote(format string, args ...any) error {
	text := fmt.Sprintf(format, args...) + "\n"
	if !l.atStart {
		text = "\n" + text
	}
	if _, err := io.WriteString(l, text); err != nil {
		return fmt.Errorf("write log: %w", err)
	}
	return nil
}

// reportKilledProcess reports that a process was killed although its command succeeded.
func (l *buildLog) reportKilledProcess(exit Exit) error {
	if exit.Code != 0 || exit.OutOfMemory == 0 {
		return nil
	}
	return l.writeNote("[the command succeeded, but one of its processes was killed at the memory limit of %v]", bytesize.Size(exit.OutOfMemory))
}

// suggestNetwork explains how to give a network to a command that has failed without one.
func (l *buildLog) suggestNetwork(c Command, exit Exit, how string) error {
	if exit.Code == 0 || exit.OutOfMemory > 0 || exit.DiskFull != "" || c.Network != "" || c.Join != nil {
		return nil
	}
	return l.writeNote("[the command ran without a network; if it needs one, %s]", how)
}
