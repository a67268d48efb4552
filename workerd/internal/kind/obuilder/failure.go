//go:build linux

package obuilder

import "fmt"

// Failure is a failure that the build itself is to blame for, such as a command that exits with
// an error or a missing file. Any other error is the worker's.
type Failure struct {
	Text     string
	ExitCode int // of a command, when it ended with one
	// NotStarted is set if the command's program could not be started.
	NotStarted bool
}

func (f *Failure) Error() string { return f.Text }

// Failed makes a failure.
func Failed(format string, args ...any) *Failure { return &Failure{Text: fmt.Sprintf(format, args...)} }
