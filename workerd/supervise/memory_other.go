//go:build unix && !linux

package supervise

// sampleMemory reports the peak as unknown, because only Linux distinguishes a process's own memory
// from its mapped files.
func sampleMemory(int, string) (stop func(largestResident int64) int64) {
	return func(int64) int64 { return 0 }
}
