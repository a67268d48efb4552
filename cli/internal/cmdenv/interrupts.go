package cmdenv

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// duplicateSignalWindow is the time after a signal in which a second signal is ignored as a
// duplicate. timeout(1) and some CI runners signal a process and then its group.
const duplicateSignalWindow = 500 * time.Millisecond

// Interrupts receives the signals that ask a command to end.
type Interrupts struct {
	Signals chan os.Signal
	Last    time.Time // time of the last signal that was not a duplicate
}

// NotifyInterrupts catches SIGINT and SIGTERM until Stop is called.
func NotifyInterrupts() *Interrupts {
	i := &Interrupts{Signals: make(chan os.Signal, 2)}
	signal.Notify(i.Signals, syscall.SIGINT, syscall.SIGTERM)
	return i
}

func (i *Interrupts) Stop() { signal.Stop(i.Signals) }

// AwaitNext waits for the next signal. It returns false if over closes first.
func (i *Interrupts) AwaitNext(over <-chan struct{}) bool {
	for {
		select {
		case <-over:
			return false
		case <-i.Signals:
		}
		if now := time.Now(); now.Sub(i.Last) > duplicateSignalWindow {
			i.Last = now
			return true
		}
	}
}

var ErrInterrupted = errors.New("interrupted")
