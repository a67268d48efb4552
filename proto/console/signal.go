package console

import (
	"fmt"
	"strings"
	"syscall"
)

// stopSignals are the signals that a client can pass on to the process that it stops.
var stopSignals = map[string]syscall.Signal{
	"SIGHUP": syscall.SIGHUP, "SIGINT": syscall.SIGINT, "SIGQUIT": syscall.SIGQUIT, "SIGTERM": syscall.SIGTERM,
}

// ParseSignal returns the signal with a name such as SIGINT, or 0 if a client cannot pass it on.
func ParseSignal(name string) syscall.Signal { return stopSignals[name] }

// NameSignal is the reverse of ParseSignal.
func NameSignal(signal syscall.Signal) string {
	for name, known := range stopSignals {
		if known == signal {
			return name
		}
	}
	return ""
}

// AddSignalToReason appends to a cancellation reason the signal that the job's command should get.
// As part of the reason, the signal cannot arrive after the cancellation, and nodes of every
// release pass it on.
func AddSignalToReason(reason string, signal syscall.Signal) string {
	return fmt.Sprintf("%s (%s)", reason, NameSignal(signal))
}

// FindSignalInReason returns the signal that AddSignalToReason has added to reason, or 0.
func FindSignalInReason(reason string) syscall.Signal {
	for name, signal := range stopSignals {
		if strings.HasSuffix(reason, " ("+name+")") {
			return signal
		}
	}
	return 0
}
