package cli

import "time"

// dieOfInterrupt does nothing: the shells of Windows look only at the exit code.
func dieOfInterrupt(interruptTarget) {}

// awaitPendingSignals gives Windows the time to start the thread that reports a Ctrl-C.
func awaitPendingSignals() { time.Sleep(50 * time.Millisecond) }
