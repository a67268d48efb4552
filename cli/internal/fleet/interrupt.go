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

// interruptNote is what a command of weir setup says of the cluster's state if it is interrupted.
type interruptNote struct{ text atomic.Pointer[string] }

// noteState replaces the note. A command calls it before each step that changes something.
func (n *interruptNote) noteState(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	n.text.Store(&text)
}

func (n *interruptNote) describeInterruption() string {
	state := "nothing has been changed"
	if text := n.text.Load(); text != nil {
		state = *text
	}
	return "interrupted: " + state + "\nTo go on, run the same command again."
}

// explainInterrupts has Ctrl-C and SIGTERM print a note before they end the process, until stop is called. It does not
// unwind the command: that may be waiting for a password, and it leaves nothing to undo.
func explainInterrupts(e *cmdenv.Env, note *interruptNote) (stop func()) {
	if e.Stdin != os.Stdin { // weir is not the whole process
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
		if cmdenv.TerminalWidth(e.Stderr) > 0 { // after ^C
			fmt.Fprintln(e.Stderr)
		}
		e.PrintStatus("%s", note.describeInterruption())
		if s == syscall.SIGINT {
			cmdenv.DieOfInterrupt(cmdenv.InterruptSelf)
		}
		os.Exit(cmdenv.ExitInterrupted)
	})
	return func() {
		cmdenv.AwaitPendingSignals() // Ctrl-C also ends ssh, and the command may have noticed that first
		signal.Stop(signals)
		close(signals)
		watching.Wait()
	}
}
