//go:build linux

package sandbox

// SetupServerWait lets a test change setupServerWait. The test must run in a process of its own.
var SetupServerWait = &setupServerWait
