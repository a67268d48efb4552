//go:build linux

package docker

// WorkerMarkPrefix returns the prefix that marks the builds of the worker with this directory.
func WorkerMarkPrefix(dir string) string { m, _ := workerMarkPrefix(dir); return m }

// WithCgroup returns the same configuration with its limits on a test's own cgroup.
func (c EngineConfig) WithCgroup(group string) EngineConfig { c.group = group; return c }

// CountBatchMembers returns how many jobs are in batches that others can still join.
func (e *Executor) CountBatchMembers() (n int) {
	e.batches.mu.Lock()
	defer e.batches.mu.Unlock()
	for _, b := range e.batches.open {
		n += b.members
	}
	return n
}
