//go:build linux

package sandbox

// SetupServerWait lets a test that has its process to itself change the wait.
var SetupServerWait = &setupServerWait
