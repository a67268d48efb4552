package supervise

import (
	"syscall"
	"testing"
	"time"
)

type closedWindow struct{ error }

func (closedWindow) StopSignal() syscall.Signal { return syscall.SIGHUP }

func TestTerminalIsHungUpOnlyAfterTheSignal(t *testing.T) {
	streams := &Streams{Terminal: &Terminal{}}
	isHungUp := func() bool {
		select {
		case <-streams.Terminal.hangup.getChannel():
			return true
		default:
			return false
		}
	}
	ended := make(chan struct{})
	streams.PassSignal(closedWindow{}, time.Hour, SignalTarget{Ended: ended, Send: func(syscall.Signal) { close(ended) }})
	if isHungUp() {
		t.Error("the terminal was hung up while the signal was on its way")
	}
	streams.ReportSignal()
	if !isHungUp() {
		t.Error("the terminal is still there after the signal")
	}
}
