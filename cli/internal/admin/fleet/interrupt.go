package fleet

import (
	"fmt"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

// interruptNote holds the message about the cluster's state that a weir setup command prints if it
// is interrupted.
type interruptNote struct{ text atomic.Pointer[string] }

// noteState replaces the note. A command calls it before each step that changes something.
func (n *interruptNote) noteState(format string, args ...any) {
	n.noteStateWithAdvice(fmt.Sprintf(format, args...), repeatAdvice)
}

const repeatAdvice = "run the same command again"

func (n *interruptNote) noteStateWithAdvice(state, advice string) {
	text := state + "\nTo go on, " + advice
	n.text.Store(&text)
}

func (n *interruptNote) describeInterruption() string {
	state := "nothing has been changed\nTo go on, " + repeatAdvice
	if text := n.text.Load(); text != nil {
		state = *text
	}
	return "interrupted: " + state + "."
}

// explainInterrupts makes Ctrl-C and SIGTERM print the note and then end the process, until stop is
// called. It does not let the command return first, because the command may be blocked at a
// password prompt, and has nothing to clean up.
func explainInterrupts(e *cmdenv.Env, note *interruptNote) (stop func()) {
	if e.Stdin != os.Stdin {
		// The command is embedded in another program, such as a test, so leave the process's
		// signals alone.
		return func() {}
	}
	signals := make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM} {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	var watching sync.WaitGroup
	watching.Go(func() {
		s, ok := <-signals
		if !ok {
			return
		}
		e.EndProgress()
		if cmdenv.TerminalWidth(e.Stderr) > 0 { // Start a new line after the ^C that the terminal has echoed.
			fmt.Fprintln(e.Stderr)
		}
		e.PrintStatus("%s", note.describeInterruption())
		if s == syscall.SIGINT {
			cmdenv.DieOfInterrupt(cmdenv.InterruptSelf)
		}
		os.Exit(cmdenv.ExitInterrupted)
	})
	return func() {
		// Ctrl-C also kills ssh, so the command may have failed before its own signal has arrived.
		cmdenv.AwaitPendingSignals()
		signal.Stop(signals)
		close(signals)
		watching.Wait()
	}
}
