//go:build unix && !linux

package cmdenv

// awaitSignalHandlers reports false: only on Linux can Go wait for all threads.
func awaitSignalHandlers() bool { return false }
