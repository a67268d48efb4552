//go:build !linux

package fsutil

// IsInMemory reports whether path is on a file system that keeps its files only in memory. Only Linux
// can tell.
func IsInMemory(string) (bool, error) { return false, nil }
