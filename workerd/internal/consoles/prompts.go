package consoles

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/bits"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/chans"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/proclist"
)

// The worker asks the kernel whether a shell is at its prompt. A hook in the shell would not do: a shell on a pipe has
// none, and the user's start-up files may replace it. Where the kernel cannot tell, a pause in the output counts as a prompt.

const (
	// firstPollDelay is how long after a line the worker first looks at the shell. The delay doubles up to maxPollDelay.
	firstPollDelay = 2 * time.Millisecond
	maxPollDelay   = 50 * time.Millisecond
	// idlePollDelay is the delay at a prompt. That may be a script's question, which goes on without another line.
	idlePollDelay = time.Second
	// lineDelay is how long a line may take from the worker to the shell, which is at its old prompt meanwhile.
	lineDelay = 300 * time.Millisecond
	// promptPause is the pause in the output that counts as a prompt.
	promptPause = time.Second
)

// promptWatcher notices when a shell has returned to its prompt.
type promptWatcher struct {
	announce   func()
	beginLines func(count int, isAtPrompt bool) // is called before the shell gets them
	woken      chan struct{}                    // buffer 1

	mu              sync.Mutex
	shell           proclist.Shell
	isHidden        bool // the kernel could not tell, the last time since a line
	lastActive      time.Time
	lines           int
	announcedLines  int                 // how many lines had been entered at the last prompt
	announced       proclist.ShellState // of that prompt; zero: the shell has been busy since
	stateAtLastLine proclist.ShellState
	hasKeys         bool // there has been input since the last look at a prompt
}

// newPromptWatcher hooks into the console of a shell. announce is called at each prompt.
func newPromptWatcher(c *executor.Console, announce func()) *promptWatcher {
	w := &promptWatcher{announce: announce, beginLines: func(int, bool) {}, woken: make(chan struct{}, 1)}
	c.Running = func(ancestor int) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.shell = proclist.Shell{Ancestor: ancestor}
		w.lastActive = time.Now()
		chans.Wake(w.woken) // what has prepared the workspace may have changed files
	}
	c.Stdin = &watchedInput{from: c.Stdin, watcher: w}
	c.Stdout = watchedOutput{c.Stdout, w}
	if c.Stderr != nil {
		c.Stderr = watchedOutput{c.Stderr, w}
	}
	return w
}

// watchShell returns when ctx ends.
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
			hasGotLine := time.Since(wokenAt) > lineDelay
			isAtPrompt, isNew := w.checkPrompt(hasGotLine)
			if isNew {
				w.announce()
			}
			delay = min(2*delay, maxPollDelay)
			if isAtPrompt && hasGotLine {
				delay = idlePollDelay
			}
		}
		poll = time.After(delay)
	}
}

// checkPrompt reports whether the shell is at a prompt, and whether that has yet to be announced.
func (w *promptWatcher) checkPrompt(hasGotLine bool) (isAtPrompt, isNew bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	state := w.readState()
	if !state.IsAtPrompt {
		w.announced = proclist.ShellState{}
		return false, false
	}
	isTyping := hasGotLine && w.hasKeys && w.announced.IsAtPrompt && state.Reader == w.announced.Reader
	isNew = w.lines != w.announcedLines || (state != w.announced && !isTyping)
	w.announced = state
	w.announcedLines = w.lines
	w.hasKeys = false
	return true, isNew
}

// isStillAtPrompt is jobfiles.EditHooks.IsStillAtPrompt. If it is false, the next prompt is announced in any case.
func (w *promptWatcher) isStillAtPrompt() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lines == w.announcedLines && w.readState().IsAtPrompt {
		return true
	}
	w.announced = proclist.ShellState{}
	chans.Wake(w.woken)
	return false
}

// isAtUnusedPrompt is called for each chunk of lines. It reports whether the shell is at a prompt for which no earlier
// line is on its way.
func (w *promptWatcher) isAtUnusedPrompt() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	previous := w.stateAtLastLine
	w.stateAtLastLine = w.readState()
	return w.stateAtLastLine.IsAtPrompt && w.stateAtLastLine != previous
}

func (w *promptWatcher) isShellAlone() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.isHidden && w.shell.IsAlone()
}

// hasNewLine reports whether a line has been entered since the last prompt.
func (w *promptWatcher) hasNewLine() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lines != w.announcedLines
}

// readState is called with the lock held.
func (w *promptWatcher) readState() proclist.ShellState {
	pause := time.Since(w.lastActive)
	isPaused := pause >= promptPause
	if w.isHidden && !isPaused { // a search for the shell reads all processes
		return proclist.ShellState{}
	}
	state, err := w.shell.ReadState()
	w.isHidden = err != nil
	if w.isHidden {
		doublings := bits.Len64(uint64(pause / promptPause)) // each is another prompt, since a quiet command may have gone on
		return proclist.ShellState{IsAtPrompt: isPaused, Activity: fmt.Sprint(w.lastActive, doublings)}
	}
	return state
}

// watchedInput wakes the watcher after each line.
type watchedInput struct {
	from    io.Reader
	watcher *promptWatcher
	hadLine bool // the last Read
}

func (in *watchedInput) Read(p []byte) (int, error) {
	w := in.watcher
	if in.hadLine { // only now has the caller passed it on
		chans.Wake(w.woken)
	}
	n, err := in.from.Read(p)
	lines := max(bytes.Count(p[:n], []byte("\r")), bytes.Count(p[:n], []byte("\n")))
	in.hadLine = lines > 0
	if in.hadLine {
		w.beginLines(lines, w.isAtUnusedPrompt())
	}
	w.noteInput(in.hadLine)
	return n, err
}

func (w *promptWatcher) noteInput(hasLine bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hasKeys = true
	if hasLine {
		w.lines++
		w.isHidden = false
		w.lastActive = time.Now()
	}
}

// watchedOutput tells the watcher that there is no pause.
type watchedOutput struct {
	to      io.Writer
	watcher *promptWatcher
}

func (out watchedOutput) Write(p []byte) (int, error) {
	w := out.watcher
	w.mu.Lock()
	w.lastActive = time.Now()
	if w.isHidden {
		chans.Wake(w.woken)
	}
	w.mu.Unlock()
	return out.to.Write(p)
}
