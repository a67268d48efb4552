package supervise

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// StopCause is the cause of a context's end that says which signal the user has sent.
type StopCause interface {
	error
	StopSignal() syscall.Signal // 0: none
}

// stopPollInterval is how often the processes of a command that is being stopped are checked.
const stopPollInterval = 50 * time.Millisecond

// SignalTarget is the process group of a command that is being stopped.
type SignalTarget struct {
	// Send sends the signal. It calls Streams.ReportSignal once the group has it, or arranges for that.
	Send func(syscall.Signal)
	// IsHandling reports whether the group may still be handling the signal. If it is nil, that is
	// assumed until the group has ended.
	IsHandling  func(syscall.Signal) bool
	Ended, Kill <-chan struct{} // each ends the wait; they may be nil
}

// PassSignal is the first step of stopping a process. If cause has a signal from the user,
// PassSignal sends it to the process and waits for the process to handle it. It returns the rest of
// the grace period, within which the caller then stops the process as usual. s may be nil.
//
// With a terminal, only SIGHUP is passed on, since the other signals arrive as keys. The terminal
// is hung up only once the process has got that signal. Otherwise a shell could exit at the end of
// its input, and would seem to have finished by itself.
func (s *Streams) PassSignal(cause error, grace time.Duration, to SignalTarget) (rest time.Duration) {
	stop, hasSignal := errors.AsType[StopCause](cause)
	if s == nil || !hasSignal || grace <= 0 {
		return grace
	}
	signal := stop.StopSignal()
	if signal == 0 || (s.Terminal != nil && signal != syscall.SIGHUP) {
		return grace
	}
	end := time.Now().Add(grace)
	if s.Terminal != nil {
		s.Terminal.hangup.followsSignal.Store(true)
	}
	to.Send(signal)
	timeUp := time.After(grace - min(HangupGrace, grace/2))
	for isWaiting := true; isWaiting; {
		isWaiting = false
		select {
		case <-timeUp:
		case <-s.Hurry:
		case <-to.Ended:
		case <-to.Kill:
		case <-time.After(stopPollInterval):
			isWaiting = to.IsHandling == nil || to.IsHandling(signal)
		}
	}
	return time.Until(end)
}

// ReportSignal says that a process that is being stopped has got its signal. s may be nil.
func (s *Streams) ReportSignal() {
	if s == nil {
		return
	}
	if s.Terminal != nil && s.Terminal.hangup.followsSignal.Load() {
		s.Terminal.HangUp()
	}
	if s.Signalled != nil {
		s.Signalled()
	}
}

// hangup is the state of Terminal.HangUp.
type hangup struct {
	making, closing sync.Once
	done            chan struct{}
	followsSignal   atomic.Bool // ReportSignal should hang up the terminal
}

func (h *hangup) getChannel() chan struct{} {
	h.making.Do(func() { h.done = make(chan struct{}) })
	return h.done
}

// HangUp closes the terminal, as closing its window does. From then on the command can neither use it nor be
// suspended for trying to. HangUp does not wait, and t may be nil.
func (t *Terminal) HangUp() {
	if t != nil {
		t.hangup.closing.Do(func() { close(t.hangup.getChannel()) })
	}
}
