//go:build !linux

package osfile

// IsInMemory reports whether path is on a file system that keeps its files only in memory. Only Linux
// can tell.
func IsInMemory(string) (bool, error) { return false, nil }
