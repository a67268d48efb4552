//go:build !linux

package machine

import "context"

// listChecks returns the checks of this system, in the order of the report.
func (k *checker) listChecks() []func(context.Context) Part {
	return []func(context.Context) Part{k.checkDisk, k.checkProcesses, k.checkGit}
}
