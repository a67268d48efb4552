package engines

import (
	"fmt"
	"math"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

// Bounds on --memory. The minimum catches a number that was given without a unit. The maximum is
// the most that the cluster accepts.
const (
	minMemory = 16 << 20
	maxMemory = 1 << 50
)

func (es *Engines) checkMemoryFlag() error {
	if es.memory != 0 && (es.memory < minMemory || es.memory > maxMemory) {
		return fmt.Errorf("--memory %v: give a size from %v to %v, such as 16GiB", es.memory, bytesize.Size(minMemory), bytesize.Size(maxMemory))
	}
	return nil
}

// findResources returns what the worker can give to jobs, or nil if its memory is unknown.
func (es *Engines) findResources() *pb.WorkerResources {
	memory := int64(es.memory)
	if memory == 0 {
		memory = memoryForJobs(es.findMachineMemory())
	}
	if memory == 0 {
		return nil
	}
	step := &pb.Limits{
		MemoryBytes: es.limits.Memory,
		CpuMillis:   int64(math.Round(max(es.limits.CPUs, 0) * 1000)),
		Pids:        max(es.limits.PIDs, 0),
	}
	return &pb.WorkerResources{MemoryBytes: memory, StepLimits: step}
}

// memoryForJobs returns the machine's memory less a reserve for the system and the worker. The
// reserve is a sixteenth, but at least 256 MiB and at most a quarter.
func memoryForJobs(machine int64) int64 {
	return machine - min(max(machine/16, 256<<20), machine/4)
}
