package cli

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// duplicateSignalWindow is how soon after a signal another one counts as the same: timeout(1) and
// some CI runners signal a process and then its group.
const duplicateSignalWindow = 500 * time.Millisecond

// interrupts receives the signals that ask a command to end.
type interrupts struct {
	signals chan os.Signal
	last    time.Time
}

func notifyInterrupts() *interrupts {
	i := &interrupts{signals: make(chan os.Signal, 2)}
	signal.Notify(i.signals, syscall.SIGINT, syscall.SIGTERM)
	return i
}

func (i *interrupts) stop() { signal.Stop(i.signals) }

// awaitNext waits for the next signal. It returns false if over closes first.
func (i *interrupts) awaitNext(over <-chan struct{}) bool {
	for {
		select {
		case <-over:
			return false
		case <-i.signals:
		}
		if now := time.Now(); now.Sub(i.last) > duplicateSignalWindow {
			i.last = now
			return true
		}
	}
}

var errInterrupted = errors.New("interrupted")
