//go:build freebsd || openbsd

package supervise

// listProcesses needs no table of the kernel, whose layout changes between releases.
func listProcesses() []int { return listPossibleProcesses() }
