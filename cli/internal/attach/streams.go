package attach

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/attach/localpaths"
	"github.com/weirbuild/weir/cli/internal/attach/tty"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// waitNoticeDelay is how long a job may be queued before weir prints why, if no progress line shows
// the reason.
const waitNoticeDelay = 10 * time.Second

// attachment connects this process's streams, terminal and signals to a remote process.
type attachment struct {
	env      *cmdenv.Env
	terminal *tty.Terminal
	ctx      context.Context // ends when weir no longer waits for the process
	leave    context.CancelCauseFunc
	stops    chan *stopRequest // holds the first request; its buffer size is 1
	helpers  sync.WaitGroup
	// stopped is the request that stopped the process, or nil. Read it only after helpers have
	// ended.
	stopped *stopRequest

	// seenSignals has a buffer of 1 and is never read. It is non-empty once weir has received a
	// signal that stops the remote process.
	seenSignals chan os.Signal
	signalled   chan struct{} // closed when the remote process has received its signal
	hurry       chan struct{} // closed when weir receives a second signal

	hasTerminal   atomic.Bool // the remote process has a terminal
	endsWithCtrlC atomic.Bool // the last key that the user typed was Ctrl-C

	mu         sync.Mutex
	screen     *tty.Screen // nil until the process starts, and if its output is not on a terminal
	rewriters  []*localpaths.Writer
	waitNotice *time.Timer
	waitReason string
	lastShown  []string // the latest notices
}

// newConsole returns the local end of the connection to the remote process's streams. localTop is
// the local directory that replaces the job's checkout in output; it may be empty.
func (a *attachment) newConsole(hasTerminal bool, localTop string, alwaysRewrites bool) client.Console {
	e := a.env
	stdout, stderr := &outputStream{a: a, to: blockingWriter{e.Stdout}}, &outputStream{a: a, to: blockingWriter{e.Stderr}}
	local := client.Console{
		Stdin: a.chooseInput(hasTerminal), Stdout: stdout, Stderr: stderr,
		Notice: a.printNotice, Event: a.showWaiting, Detached: a.reportDetached,
		Hurry: a.hurry, Signalled: sync.OnceFunc(func() { close(a.signalled) }),
	}
	a.hasTerminal.Store(hasTerminal)
	if hasTerminal {
		sizes := make(chan *pb.WindowSize)
		local.Resized = sizes
		local.Suspended = a.suspendWithCommand
		a.helpers.Go(func() { a.terminal.WatchSize(a.ctx, sizes) })
	}
	local.Starting = func(checkout string) {
		e.IsAttached.Store(true)
		a.showWaiting(nil)
		a.mu.Lock()
		defer a.mu.Unlock()
		if hasTerminal {
			if err := a.terminal.MakeRaw(); err != nil {
				a.printLine("cannot pass single keys on: " + err.Error())
			}
		}
		paths := localpaths.Options{Remote: checkout, Local: filepath.ToSlash(localTop)}
		if hasTerminal && tty.File(e.Stdout) != nil {
			a.screen = tty.NewScreen(e.Stdout)
			stdout.to = a.screen
			paths.IsPaused = a.screen.IsEditing
			paths.SkipsPrompts = true
		}
		for stream, own := range map[*outputStream]io.Writer{stdout: e.Stdout, stderr: e.Stderr} {
			paths.IsWatched = tty.File(own) != nil
			knowsPaths := localTop != "" && checkout != ""
			if knowsPaths && (paths.IsWatched || alwaysRewrites) {
				rewriter := localpaths.NewWriter(stream.to, paths)
				stream.to = rewriter
				a.rewriters = append(a.rewriters, rewriter)
			}
		}
	}
	return local
}

// suspendWithCommand suspends weir after the remote command was suspended, so that the user's shell
// shows its prompt. It returns after fg or bg.
func (a *attachment) suspendWithCommand() {
	a.flushRewriters()
	a.terminal.Suspend()
}

// flushRewriters writes out the output that the path rewriters hold back because it might be the
// start of a path.
func (a *attachment) flushRewriters() {
	a.mu.Lock()
	rewriters := a.rewriters
	a.mu.Unlock()
	for _, w := range rewriters {
		// Skip the flush once weir has stopped waiting, because an earlier write may still be
		// blocked.
		if a.ctx.Err() == nil {
			if err := w.Flush(); err != nil {
				a.requestStop(stopForOutput(err))
			}
		}
	}
}

func (a *attachment) chooseInput(hasTerminal bool) io.Reader {
	switch keys := tty.File(a.env.Stdin); {
	case a.env.Stdin == nil:
		return nil
	case keys == nil:
		return a.holdEndOfInput(optionalInput{a.env.Stdin})
	case hasTerminal:
		return tty.WithEscape(keyWatcher{a.terminal.KeyReader(), &a.endsWithCtrlC}, func() {
			a.requestStop(&stopRequest{why: "its client has left with ~.", exit: errors.New("disconnected"), isUrgent: true, isEscape: true})
		})
	default:
		return a.holdEndOfInput(tty.NewSharedReader(keys, isPipe(a.env.Stdout) || isPipe(a.env.Stderr)))
	}
}

// isPipe reports whether output is a pipe to another program. Sockets count too, because some
// shells use them for pipelines.
func isPipe(output io.Writer) bool {
	file, isFile := output.(*os.File)
	if !isFile {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}

// optionalInput treats an input that is not open for reading, as under nohup, as empty.
type optionalInput struct{ io.Reader }

func (o optionalInput) Read(p []byte) (int, error) {
	n, err := o.Reader.Read(p)
	if errors.Is(err, syscall.EBADF) {
		err = io.EOF
	}
	return n, err
}

// blockingWriter retries writes that fail with EAGAIN. That happens when a pipe or terminal is full
// and another program has made it non-blocking.
type blockingWriter struct{ io.Writer }

func (w blockingWriter) Write(p []byte) (written int, err error) {
	for {
		n, err := w.Writer.Write(p[written:])
		written += n
		if !errors.Is(err, syscall.EAGAIN) {
			return written, err
		}
		time.Sleep(time.Millisecond)
	}
}

// keyWatcher notes whether the last key was Ctrl-C.
type keyWatcher struct {
	io.Reader
	isCtrlC *atomic.Bool
}

func (w keyWatcher) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	if n > 0 {
		w.isCtrlC.Store(p[n-1] == ctrlC)
	}
	return n, err
}

// outputStream writes the remote process's output. After a write error it stops the process, and
// discards further output.
type outputStream struct {
	a        *attachment
	to       io.Writer
	isBroken bool
}

func (s *outputStream) Write(p []byte) (int, error) {
	if s.isBroken {
		return len(p), nil
	}
	if _, err := s.to.Write(p); err != nil {
		s.isBroken = true
		s.a.requestStop(stopForOutput(err))
	}
	return len(p), nil
}

// printLine prints a message from weir itself to standard error. It also works while the terminal
// is in raw mode.
func (a *attachment) printLine(line string) {
	if a.terminal.IsRaw() && tty.File(a.env.Stderr) != nil {
		wrapped := ui.WrapMessage("weir: "+ui.Clean(line), cmdenv.TerminalWidth(a.env.Stderr))
		fmt.Fprintf(a.env.Stderr, "\r\n%s\r\n", strings.ReplaceAll(wrapped, "\n", "\r\n"))
		return
	}
	a.env.PrintStatus("%s", ui.Clean(line))
}

// printNotice is like printLine, but skips repeated lines while a full-screen program runs.
// Otherwise each Enter in an editor would print the same warning again.
func (a *attachment) printNotice(line string) {
	const maxRemembered = 16
	a.mu.Lock()
	isRepeat := slices.Contains(a.lastShown, line)
	isUnwanted := isRepeat && a.screen != nil && a.screen.IsTakenOver()
	if !isRepeat {
		a.lastShown = append(a.lastShown[max(0, len(a.lastShown)-maxRemembered):], line)
	}
	a.mu.Unlock()
	if !isUnwanted {
		a.printLine(line)
	}
}

// reportDetached tells the user that contact with the job is lost. It prints only on a terminal, so
// that programs that read standard error get no extra line.
func (a *attachment) reportDetached() {
	wayOut := "Ctrl-C leaves"
	if a.terminal.IsRaw() {
		wayOut = "Enter and ~. leaves"
	}
	if tty.File(a.env.Stderr) != nil {
		a.printLine("lost contact with the job; trying for two minutes (" + wayOut + ")")
	}
}

// showWaiting shows why the job has not started yet. A nil event ends the display.
func (a *attachment) showWaiting(ev *pb.JobEvent) {
	e := a.env
	a.mu.Lock()
	defer a.mu.Unlock()
	if ev == nil || !jobview.IsWaiting(ev.Job) || e.IsAttached.Load() {
		e.EndProgress()
		if a.waitNotice != nil {
			a.waitNotice.Stop()
		}
		return
	}
	a.waitReason = fmt.Sprintf("job %d is waiting: %s", ev.Job.Id, ev.Why)
	e.ShowProgress("%s", a.waitReason)
	if a.waitNotice == nil && !e.WantsProgress() {
		a.waitNotice = time.AfterFunc(waitNoticeDelay, func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.printLine(a.waitReason)
		})
	}
}

// endAttachment restores the terminal and signal handling after the remote process has ended with
// an outcome, an error, or both. It returns the error that weir exits with.
func (a *attachment) endAttachment(outcome *pb.Outcome, err error) error {
	a.showWaiting(nil)
	a.flushRewriters()
	a.mu.Lock()
	screen := a.screen
	a.mu.Unlock()
	hasExited := outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED || (outcome.GetExitCode() > 0 && outcome.GetExitCode() < 128)
	if screen != nil && !hasExited {
		screen.ResetModes()
	}
	a.terminal.Release()
	a.leave(nil)
	a.helpers.Wait()
	a.env.IsAttached.Store(false)
	return a.chooseExit(outcome, err)
}

// chooseExit returns the error that weir exits with. A command whose output could not be written
// never counts as successful.
func (a *attachment) chooseExit(outcome *pb.Outcome, err error) error {
	// A stop request arrived after the process had ended.
	if a.stopped == nil && len(a.stops) > 0 {
		a.stopped = <-a.stops
	}
	wasStopped := outcome != nil && outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED && outcome.Kind != pb.OutcomeKind_OUTCOME_FAILED
	switch {
	case a.stopped != nil:
		if a.stopped.problem != nil && outcome == nil {
			a.printLine(a.stopped.problem.Error())
		}
		return a.stopped.exit
	case err != nil && !wasStopped:
		if _, down := errors.AsType[*client.UnavailableError](err); down || err == errNotJoined {
			return err
		}
		return errors.New(ui.Clean(cmdenv.ErrorMessage(err))) // sanitized, because the error may quote the worker
	}
	err = commandExitError(outcome)
	if exit, ok := errors.AsType[*cmdenv.CommandExit](err); ok && exit.Code == 128+int(syscall.SIGINT) && a.endsWithCtrlC.Load() {
		// Send SIGINT to the whole process group, as the terminal would if it were not in raw mode.
		exit.Interrupts = cmdenv.InterruptGroup
	}
	return err
}
