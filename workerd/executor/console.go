package executor

import (
	"context"
	"io"
	"syscall"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Console connects a process to its user: by three pipes, or by a terminal.
//
// Bytes pass unchanged and unmasked. A Write that blocks slows the process, and a Write that fails
// kills it. All output has been written when the process is reported as ended, so whoever provides a
// console must make a blocked Write return when the user is gone or the attempt is stopped.
type Console struct {
	// Stdin is the input; nil: there is none. With pipes, its end or an error is the end of the
	// process's input. A terminal stays open then, as with ssh -tt.
	//
	// A Read may still be blocked when the process has ended. The provider must make it return
	// afterwards; what it returns then is dropped.
	Stdin io.Reader
	// Stdout and Stderr may be written at the same time. A terminal writes only to Stdout, and so do
	// pipes if Stderr is nil.
	Stdout, Stderr io.Writer
	Terminal       *Terminal // nil: pipes

	// Started is called just before the command starts, with the checkout's path as the command
	// sees it. It may be nil.
	Started func(checkout string)
	// Running is supervise.Streams.Running. It may be nil.
	Running func(ancestor int)
	// Stopping is called when the attempt is stopped, or a guest's job has ended. It may be nil.
	Stopping func()
	// Signalled is called when a process that is being stopped has got its first signal. It may be nil.
	Signalled func()
	// Hurry, once closed, cuts the grace period of such a process short. It may be nil.
	Hurry <-chan struct{}
	// Notice shows one line of weir's own to the user. The line has no line end. It may be nil.
	Notice func(line string)
}

// Terminal describes the user's terminal: TERM, the size at the start, and later sizes.
type Terminal = supervise.Terminal

// WindowSize is the size of a terminal, in characters.
type WindowSize = supervise.WindowSize

// Guest is a second process in a running job. It has the job's user, variables, working directory,
// namespaces and limits, and ends with the job at the latest.
type Guest struct {
	Argv    []string // empty: a shell
	Ports   []uint32 // if there are any, it is the relay to them, and Argv does not count
	Console *Console
	// Hangup, once closed, ends the process; nil never does.
	Hangup <-chan struct{}
	// Signal returns, after the hangup, the signal that the user has sent, or 0. It may be nil.
	Signal func() syscall.Signal
	// Ended is called exactly once for a guest that the executor has received: after all of its
	// output, and before Run returns. As with Run, an error means that the worker could not run it.
	Ended func(*pb.Outcome, error)
}

// ReportStart calls Started, if there is one. The console may be nil.
func (c *Console) ReportStart(checkout string) {
	if c != nil && c.Started != nil {
		c.Started(checkout)
	}
}

// reportStopAfter calls Stopping, if there is one, when ctx ends. The console may be nil.
func (c *Console) reportStopAfter(ctx context.Context) (forget func() bool) {
	return context.AfterFunc(ctx, func() {
		if c != nil && c.Stopping != nil {
			c.Stopping()
		}
	})
}

// ShowNotice calls Notice, if there is one. The console may be nil.
func (c *Console) ShowNotice(line string) {
	if c != nil && c.Notice != nil {
		c.Notice(line)
	}
}

// Streams returns the console as a supervised command takes it; nil if the console is nil.
func (c *Console) Streams() *supervise.Streams {
	if c == nil {
		return nil
	}
	return &supervise.Streams{Stdin: c.Stdin, Stdout: c.Stdout, Stderr: c.Stderr, Terminal: c.Terminal, Notice: c.ShowNotice,
		Signalled: c.Signalled, Hurry: c.Hurry, Running: c.Running}
}

// Variables returns the variables that describe the console's terminal, if it has one. The console may be nil.
func (c *Console) Variables() []string {
	if c == nil || c.Terminal == nil || c.Terminal.Term == "" {
		return nil
	}
	return []string{"TERM=" + c.Terminal.Term}
}
