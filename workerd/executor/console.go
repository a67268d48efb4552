package executor

import (
	"context"
	"io"
	"syscall"

	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Console connects a process to its user: by three pipes, or by a terminal.
//
// Bytes pass unchanged and unmasked. A Write that blocks slows the process, and a Write that fails
// kills it. All output has been written when the process is reported as ended, so whoever provides a
// console must make a blocked Write return when the user is gone or the attempt is stopped.
type Console struct {
	// Stdin is the process's input, or nil for none. With pipes, EOF or a read error ends the
	// process's input. A terminal stays open in that case, as with ssh -tt.
	//
	// A Read may still be blocked when the process has ended. The provider of the console must then
	// unblock it; the data that it returns is dropped.
	Stdin io.Reader
	// Stdout and Stderr may be written at the same time. A terminal writes only to Stdout, and so do
	// pipes if Stderr is nil.
	Stdout, Stderr io.Writer
	Terminal       *Terminal // nil: pipes

	// Started is called just before the command starts, with the checkout's path as the command
	// sees it. It may be nil.
	Started func(checkout string)
	// Running, if set, is called with the id of a process from which the command descends, except
	// on Windows. See supervise.Streams.Running.
	Running func(ancestor int)
	// Stopping is called when the attempt is stopped, or a guest's job has ended. It may be nil.
	Stopping func()
	// Signalled is called when a process that is being stopped has got its first signal. It may be nil.
	Signalled func()
	// Hurry is closed to cut short the grace period of a process that is being stopped. It may be
	// nil.
	Hurry <-chan struct{}
	// Notice shows the user a one-line message from weir itself, given without a newline. It may be
	// nil.
	Notice func(line string)
	// Workspace sends the client a report on its workspace. It may be nil.
	Workspace func(*pb.WorkspaceReport)
}

// Terminal describes the user's terminal: TERM, the size at the start, and later sizes.
type Terminal = supervise.Terminal

// WindowSize is the size of a terminal, in characters.
type WindowSize = supervise.WindowSize

// Guest is a second process in a running job. It has the job's user, variables, working directory,
// namespaces and limits, and ends with the job at the latest.
type Guest struct {
	Argv    []string // empty: a shell
	Ports   []uint32 // if not empty, the guest is the port relay for these ports, and Argv is ignored
	Console *Console
	// Hangup is closed to end the process. It may be nil.
	Hangup <-chan struct{}
	// Signal returns, after the hangup, the signal that the user has sent, or 0. It may be nil.
	Signal func() syscall.Signal
	// Ended is called exactly once for a guest that the executor has received: after all of its
	// output, and before Run returns. As with Run, an error means that the worker could not run it.
	Ended func(*pb.Outcome, error)
}

// ReportStart calls c.Started, unless c or c.Started is nil.
func (c *Console) ReportStart(checkout string) {
	if c != nil && c.Started != nil {
		c.Started(checkout)
	}
}

// reportStopAfter arranges for c.Stopping to be called when ctx ends, unless c or c.Stopping is
// nil. forget cancels that.
func (c *Console) reportStopAfter(ctx context.Context) (forget func() bool) {
	return context.AfterFunc(ctx, func() {
		if c != nil && c.Stopping != nil {
			c.Stopping()
		}
	})
}

// ReportWorkspace calls c.Workspace, unless c or c.Workspace is nil.
func (c *Console) ReportWorkspace(report *pb.WorkspaceReport) {
	if c != nil && c.Workspace != nil {
		c.Workspace(report)
	}
}

// ShowNotice calls c.Notice, unless c or c.Notice is nil.
func (c *Console) ShowNotice(line string) {
	if c != nil && c.Notice != nil {
		c.Notice(line)
	}
}

// Streams converts the console to the streams of a supervised command. It returns nil if c is nil.
func (c *Console) Streams() *supervise.Streams {
	if c == nil {
		return nil
	}
	return &supervise.Streams{Stdin: c.Stdin, Stdout: c.Stdout, Stderr: c.Stderr, Terminal: c.Terminal, Notice: c.ShowNotice,
		Signalled: c.Signalled, Hurry: c.Hurry, Running: c.Running}
}

// Variables returns the environment variables that describe the console's terminal, if it has one.
// c may be nil.
func (c *Console) Variables() []string {
	if c == nil || c.Terminal == nil || c.Terminal.Term == "" {
		return nil
	}
	return []string{"TERM=" + c.Terminal.Term}
}

// IsShell reports whether a job was submitted by "weir shell".
func IsShell(spec *pb.JobSpec) bool {
	return shellcmd.IsShell(spec.GetCommand().GetArgv()) || shellcmd.IsShell(spec.GetSandbox().GetCommand().GetArgv())
}
