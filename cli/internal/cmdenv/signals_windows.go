package cmdenv

import "time"

// DieOfInterrupt does nothing: the shells of Windows look only at the exit code.
func DieOfInterrupt(interruptTarget) {}

// AwaitPendingSignals gives Windows the time to start the thread that reports a Ctrl-C.
func AwaitPendingSignals() { time.Sleep(50 * time.Millisecond) }
