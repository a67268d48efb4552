//go:build !linux

package engines

// findMachineMemory returns 0, for unknown. Only workers on Linux get jobs with --memory.
func (es *Engines) findMachineMemory() int64 { return 0 }
