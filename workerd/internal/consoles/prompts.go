package consoles

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/bits"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/process/proclist"
)

// The files that a shell changes are sent back to the client at each prompt, so the worker must
// know when the shell waits for input. After each input line it polls the shell's state in the
// kernel. A hook in the shell would not work: a shell on a pipe runs no hooks, and the user's
// start-up files may replace them. Where the kernel cannot tell, a pause in the output counts as a
// prompt.

const (
	// firstPollDelay is the time from a line to the first poll. The delay doubles up to maxPollDelay.
	firstPollDelay = 2 * time.Millisecond
	maxPollDelay   = 50 * time.Millisecond
	// idlePollDelay is the delay between polls at a prompt. The polls go on because a script's question looks like a
	// prompt, and the script may continue after a single key.
	idlePollDelay = time.Second
	// lineDelay is the longest time that a line takes from the worker to the shell. Until then, the shell may still be at its old prompt.
	lineDelay = 300 * time.Millisecond
	// promptPause is the pause in the output that counts as a prompt where the kernel cannot tell.
	promptPause = time.Second
)

// promptWatcher notices when a shell has returned to its prompt.
type promptWatcher struct {
	announce   func()                           // is called once for each prompt
	beginLines func(count int, isAtPrompt bool) // is called before the shell gets some lines
	woken      chan struct{}                    // restarts the polling; buffer 1

	mu              sync.Mutex
	shell           proclist.Shell
	isHidden        bool                // the last poll since the latest line could not read the shell's state
	lastActive      time.Time           // time of the last input line or output
	stateAtPrompt   proclist.ShellState // the state at the last poll; zero if the shell was busy
	stateAtLastLine proclist.ShellState
	hasLine         bool // a line was entered since the last announced prompt
	isPassingLine   bool // the worker has read a line, and has not written it to the shell yet
	hasOutput       bool // the job has written something
	hasKeys         bool // any input has arrived since the last poll at a prompt
}

// newPromptWatcher hooks into the console of a shell. announce is called at each prompt.
func newPromptWatcher(c *executor.Console, announce func()) *promptWatcher {
	w := &promptWatcher{announce: announce, beginLines: func(int, bool) {}, woken: make(chan struct{}, 1)}
	c.Running = func(ancestor int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.shell = proclist.Shell{Ancestor: ancestor}
		w.lastActive = time.Now()
		syncs.Wake(w.woken) // the job's prepare step may have changed files, which are sent back at the first prompt
	}
	c.Stdin = &watchedInput{from: c.Stdin, watcher: w}
	c.Stdout = watchedOutput{c.Stdout, w}
	if c.Stderr != nil {
		c.Stderr = watchedOutput{c.Stderr, w}
	}
	return w
}

// watchShell polls the shell and announces its prompts, until ctx ends.
func (w *promptWatcher) watchShell(ctx context.Context) {
	var wokenAt time.Time
	var delay time.Duration
	var poll <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.woken:
			wokenAt = time.Now()
			delay = firstPollDelay
		case <-poll:
			isLineDelivered := time.Since(wokenAt) > lineDelay
			isAtPrompt, isNew := w.checkPrompt(isLineDelivered)
			if isNew {
				w.announce()
			}
			delay = min(2*delay, maxPollDelay)
			if isAtPrompt && isLineDelivered {
				delay = idlePollDelay
			}
		}
		poll = time.After(delay)
	}
}

// checkPrompt reports whether the shell is at a prompt, and whether that prompt has yet to be announced. A prompt is new
// if the shell has got a line or has run since the last poll, unless the shell has only echoed the user's keys.
func (w *promptWatcher) checkPrompt(isLineDelivered bool) (isAtPrompt, isNew bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	state := w.readState()
	// A shell that has yet to read its line is about to run it, so its prompt must start no scan.
	isBeforeLine := w.isPassingLine || state == w.stateAtLastLine
	if !state.IsAtPrompt || isBeforeLine {
		w.stateAtPrompt = proclist.ShellState{}
		return false, false
	}
	isAtSamePrompt := w.stateAtPrompt.IsAtPrompt && state.Reader == w.stateAtPrompt.Reader
	isTyping := isLineDelivered && w.hasKeys && isAtSamePrompt
	isNew = w.hasLine || (state != w.stateAtPrompt && !isTyping)
	w.stateAtPrompt = state
	w.hasLine = false
	w.hasKeys = false
	return true, isNew
}

// isStillAtPrompt reports whether the shell has stayed at the announced prompt. If not, the next prompt is announced in any case.
func (w *promptWatcher) isStillAtPrompt() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.hasLine && w.readState().IsAtPrompt {
		return true
	}
	w.stateAtPrompt = proclist.ShellState{}
	syncs.Wake(w.woken)
	return false
}

// beginPassingLine is called for each chunk of input lines. It reports whether the shell is at a
// prompt that no earlier line is about to consume.
func (w *promptWatcher) beginPassingLine() (isAtUnusedPrompt bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isPassingLine = true
	previous := w.stateAtLastLine
	w.stateAtLastLine = w.readState()
	return w.stateAtLastLine.IsAtPrompt && w.stateAtLastLine != previous
}

// endPassingLine is called when the shell has got its lines, and restarts the polling.
func (w *promptWatcher) endPassingLine() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isPassingLine = false
	syncs.Wake(w.woken)
}

// isShellAlone reports whether the job is known to have no process but the shell.
func (w *promptWatcher) isShellAlone() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.isHidden && w.shell.IsAlone()
}

// hasNewLine reports whether a line has been entered since the last prompt.
func (w *promptWatcher) hasNewLine() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hasLine || w.isPassingLine
}

// readState asks the kernel what the shell is doing. If the kernel cannot tell, a pause in the
// output counts as a prompt. Each doubling of the pause counts as a new prompt, since a quiet
// command may have changed more files. The caller holds the lock.
func (w *promptWatcher) readState() proclist.ShellState {
	pause := time.Since(w.lastActive)
	isPaused := pause >= promptPause
	if w.isHidden && !isPaused { // asking again is costly: the search for the shell reads all processes
		return proclist.ShellState{}
	}
	state, err := w.shell.ReadState()
	w.isHidden = err != nil
	if w.isHidden {
		doublings := bits.Len64(uint64(pause / promptPause))
		return proclist.ShellState{IsAtPrompt: isPaused, Activity: fmt.Sprint(w.lastActive, doublings)}
	}
	return state
}

// watchedInput wakes the watcher after each line.
type watchedInput struct {
	from    io.Reader
	watcher *promptWatcher
	hadLine bool // the last Read has returned a line end

	// waitingLines counts lines that may run only together with the next line, because bash and zsh
	// keep pasted text in their line editor until Enter. The terminal ends such a paste with a
	// marker, so a paste is recognised by input that continues after the last line end.
	waitingLines int
}

func (in *watchedInput) Read(p []byte) (int, error) {
	w := in.watcher
	if in.hadLine { // the caller reads again only after it has passed that line to the shell
		w.endPassingLine()
	}
	n, err := in.from.Read(p)
	lines := max(bytes.Count(p[:n], []byte("\r")), bytes.Count(p[:n], []byte("\n")))
	in.hadLine = lines > 0
	if in.hadLine {
		w.beginLines(in.waitingLines+lines, w.beginPassingLine())
		in.waitingLines = 0
		if p[n-1] != '\r' && p[n-1] != '\n' {
			in.waitingLines = lines
		}
	}
	w.noteInput(in.hadLine)
	return n, err
}

func (w *promptWatcher) noteInput(hasLine bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasKeys = true
	if hasLine {
		w.hasLine = true
		w.isHidden = false
		w.lastActive = time.Now()
	}
}

// watchedOutput notes the time of each output, from which the watcher measures a pause.
type watchedOutput struct {
	to      io.Writer
	watcher *promptWatcher
}

func (out watchedOutput) Write(p []byte) (int, error) {
	w := out.watcher
	w.mu.Lock()
	w.lastActive = time.Now()
	if w.isHidden {
		syncs.Wake(w.woken)
	}
	if !w.hasOutput { // The polls so far may have come before the shell's start.
		w.hasOutput = true
		w.isHidden = false
	}
	w.mu.Unlock()
	return out.to.Write(p)
}
