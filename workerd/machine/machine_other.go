//go:build !linux

package machine

import "context"

// listChecks returns the checks of this system, in the order of the report.
func (c *checker) listChecks() []func(context.Context) Part {
	return []func(context.Context) Part{c.checkDisk, c.checkProcesses, c.checkGit}
}
