package cli

// dieOfInterrupt does nothing: the shells of Windows look only at the exit code.
func dieOfInterrupt(interruptTarget) {}
