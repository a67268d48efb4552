package engines

import "github.com/weirbuild/weir/workerd/internal/process/cgroup"

// findMachineMemory returns the bytes of memory of the machine or the worker's cgroup; 0: unknown.
func (es *Engines) findMachineMemory() int64 {
	memory, err := cgroup.FindMemory(cgroup.Machine)
	if err != nil {
		es.log.Warn("jobs reserve no memory on this worker: give its size with --memory", "error", err)
	}
	return memory
}
