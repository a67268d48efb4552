// Package jobfault has the one error that means "the job is at fault". Such a job fails; after any
// other error it runs again on another worker.
package jobfault

import (
	"fmt"

	"github.com/weirbuild/weir/proto/pb"
)

// Failure is an error that would happen on every worker, such as a missing commit, or a command
// that exits with an error.
type Failure struct {
	Text       string
	ExitCode   int    // of a command, if it has ended with one
	NotStarted bool   // the command's program could not be started
	Remote     string // the image or URL that was being transferred; "": unknown

	MemoryKill pb.MemoryKill // why the kernel has killed one of the command's processes, if it has
}

func (f *Failure) Error() string { return f.Text }

// Failed makes a failure.
func Failed(format string, args ...any) *Failure { return &Failure{Text: fmt.Sprintf(format, args...)} }

// DescribeMachineKill returns the message for a process that was killed because the machine had no
// memory left. what is the subject of the message, such as "the program".
func DescribeMachineKill(what string) string {
	return what + " was killed because the worker ran out of memory, not at a limit of its own: " +
		"use a larger worker, or give all large jobs --memory in a pool that reserves it"
}
