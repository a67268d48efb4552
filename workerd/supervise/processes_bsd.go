//go:build freebsd || openbsd

package supervise

// listProcesses returns every possible pid. That avoids reading the kernel's process table, whose
// layout changes between releases.
func listProcesses() []int { return listPossibleProcesses() }
