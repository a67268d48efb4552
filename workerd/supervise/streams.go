package supervise

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Streams connects a command to a user, by three pipes or by a terminal. A Write that blocks slows the
// command, and one that fails kills it.
type Streams struct {
	// Stdin is the command's input, or nil. Its EOF closes the command's pipe, but not a terminal.
	// A Read may still be blocked when the command has ended: the caller must make it return.
	Stdin          io.Reader
	Stdout, Stderr io.Writer // a terminal writes only to Stdout, and so do pipes if Stderr is nil
	Terminal       *Terminal // nil: pipes

	// Notice shows a line to the user. If it is set, processes that outlive the command's first
	// process get LeftoverGrace to finish, and Notice is told which ones had to be killed. On
	// Windows they get no time.
	Notice func(line string)
	// Signalled is called when a process that is being stopped has got its first signal. It may be nil.
	Signalled func()
	// Hurry, once closed, ends the wait of PassSignal. It may be nil.
	Hurry <-chan struct{}
	// Running, if set, is called with the id of a process from which the command descends. It is
	// not called on Windows.
	Running func(ancestor int)

	// TerminalSocket is for a command that makes the terminal itself, and sends its master side to this
	// socket, as runc does. What that command prints goes to Run's writer. Run closes the socket.
	TerminalSocket *net.UnixListener
	// Suspensions is for a command that uses TerminalSocket. Whenever the command is suspended, the
	// channel delivers the function that resumes it. It may be nil.
	Suspensions <-chan func()
}

// Terminal describes the user's terminal.
type Terminal struct {
	Term    string            // the value of TERM, which the caller adds to the environment
	Size    WindowSize        // at the start
	Resized <-chan WindowSize // later sizes; may be nil. It is read only while the command runs.
	// Suspended is called when the command has been suspended, as by Ctrl-Z, and its output has
	// been written. resume continues the command. Neither function may block. If Suspended is nil,
	// the command is resumed at once. Ctrl-Z does not suspend a guest, which leads its session, as
	// under ssh.
	Suspended func(resume func())

	hangup hangup
}

// WindowSize is the size of a terminal, in characters.
type WindowSize struct{ Rows, Columns uint16 }

// hasTerminal reports whether the supervisor makes a terminal for the command. s may be nil.
func (s *Streams) hasTerminal() bool {
	return s != nil && s.Terminal != nil && s.TerminalSocket == nil
}

// LeftoverGrace is how long a user waits for processes that outlive a command, such as that of "tee >(gzip)".
const LeftoverGrace = 2 * time.Second

// StartLeftoverGrace returns a channel that is closed after LeftoverGrace. The time does not run
// while isReaderBehind returns true, since a process that is blocked on a slow reader, such as a
// pager, cannot finish. The caller must call stop.
func StartLeftoverGrace(isReaderBehind func() bool) (over <-chan struct{}, stop func()) {
	const step = 50 * time.Millisecond
	ended := make(chan struct{})
	stopped := make(chan struct{})
	var counting sync.WaitGroup
	counting.Go(func() {
		for left := LeftoverGrace; left > 0; {
			select {
			case <-stopped:
				return
			case <-time.After(step):
			}
			if !isReaderBehind() {
				left -= step
			}
		}
		close(ended)
	})
	return ended, func() { close(stopped); counting.Wait() }
}

// ReportLeftovers tells the user which programs were killed after LeftoverGrace, if any. s may be nil.
func (s *Streams) ReportLeftovers(names []string) {
	if s == nil || s.Notice == nil || len(names) == 0 {
		return
	}
	const maxNames = 8
	var quoted []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		quoted = append(quoted, strconv.Quote(name))
	}
	if len(quoted) > maxNames {
		quoted = append(quoted[:maxNames], "and others")
	}
	s.Notice(fmt.Sprintf("killed what still ran %v after the command had ended: %s", LeftoverGrace, strings.Join(quoted, ", ")))
}

// InterruptNotice tells the user that Ctrl-C has ended the wait for leftovers.
const InterruptNotice = "interrupted: killed what still ran after the command had ended"

// InterruptibleInput wraps the input of a terminal to intercept Ctrl-C. Processes that outlive a
// command often ignore SIGINT, or do not get it, so weir itself acts on Ctrl-C while it waits for
// them.
type InterruptibleInput struct {
	io.Reader
	// Interrupt is called for each Ctrl-C, and reports whether it has handled the key. If so, the
	// terminal does not get it.
	Interrupt func() bool
}

func (in InterruptibleInput) Read(p []byte) (int, error) {
	const ctrlC = 3
	n, err := in.Reader.Read(p)
	if slices.Contains(p[:n], ctrlC) && in.Interrupt() {
		n = 0
	}
	return n, err
}

// relay copies the input and output of one process.
type relay struct {
	// The process's ends of the pipes; nil for those that it does not have. A process with a
	// terminal has supervisorEnd instead, through which its supervisor sends the terminal.
	stdin, stdout, stderr, supervisorEnd *os.File

	kill     func()        // called when output cannot be written
	ended    chan struct{} // closed when the process has ended
	work     sync.WaitGroup
	cleanups []io.Closer // closed once work is done

	awaitsLeftovers atomic.Bool // the supervisor has said that the first process on its terminal has ended
	isInterrupted   atomic.Bool // the user has typed Ctrl-C after the first process ended

	mu     sync.Mutex
	failed error
}

// startRelay makes the files for a process, and begins to copy. Without streams, all output goes to out.
// The caller passes the files on, calls closeFarEnds, and calls finishCopying when the process has ended.
func startRelay(s *Streams, out io.Writer, kill func()) (r *relay, err error) {
	r = &relay{kill: kill, ended: make(chan struct{})}
	switch {
	case s == nil:
		r.stdout, err = r.pipeOutput(out)
	case s.Terminal != nil:
		err = r.awaitTerminal(s, out)
	default:
		if r.stdout, err = r.pipeOutput(s.Stdout); err == nil && s.Stderr != nil {
			r.stderr, err = r.pipeOutput(s.Stderr)
		}
		if err == nil && s.Stdin != nil {
			r.stdin, err = r.pipeInput(s.Stdin)
		}
	}
	if err != nil {
		r.closeFarEnds()
		return nil, errors.Join(fmt.Errorf("connect input and output: %w", err), r.finishCopying())
	}
	return r, nil
}

// pipeOutput returns a pipe whose content is copied to a writer.
func (r *relay) pipeOutput(to io.Writer) (*os.File, error) {
	read, write, err := OutputPipe()
	if err != nil {
		return nil, err
	}
	r.work.Go(func() {
		defer read.Close()
		r.copyOutput(read, to)
	})
	return write, nil
}

// pipeInput returns a pipe that is filled from a reader.
func (r *relay) pipeInput(from io.Reader) (*os.File, error) {
	read, write, err := OutputPipe()
	if err != nil {
		return nil, err
	}
	r.cleanups = append(r.cleanups, write)
	go func() { // Nobody waits for this goroutine: see Streams.Stdin.
		defer write.Close()
		copyInput(write, from)
	}()
	return read, nil
}

// copyInput copies until the input ends, or the process takes no more. Neither is an error.
func copyInput(to io.Writer, from io.Reader) { _, _ = io.Copy(to, from) }

// closeFarEnds closes our copies of the process's files.
func (r *relay) closeFarEnds() {
	for _, f := range []*os.File{r.stdin, r.stdout, r.stderr, r.supervisorEnd} {
		if f != nil {
			f.Close()
		}
	}
}

// failAndKill notes why output is lost, and kills the process.
func (r *relay) failAndKill(err error) {
	r.mu.Lock()
	if r.failed == nil {
		r.failed = err
	}
	r.mu.Unlock()
	r.kill()
}

// finishCopying returns when all output of the ended process has been written.
func (r *relay) finishCopying() error {
	close(r.ended)
	r.work.Wait()
	for _, c := range r.cleanups {
		c.Close()
	}
	if r.failed != nil {
		return fmt.Errorf("copy output: %w", r.failed)
	}
	return nil
}

// hasEnded reports whether finishCopying was called.
func (r *relay) hasEnded() bool {
	select {
	case <-r.ended:
		return true
	default:
		return false
	}
}

// afterEnd calls f in another goroutine when the process has ended, unless stop is called first.
// stop closes the channel that f gets, and waits for f to return.
func (r *relay) afterEnd(f func(stopped <-chan struct{})) (stop func()) {
	stopped := make(chan struct{})
	var waiting sync.WaitGroup
	waiting.Go(func() {
		select {
		case <-r.ended:
			f(stopped)
		case <-stopped:
		}
	})
	return func() { close(stopped); waiting.Wait() }
}
