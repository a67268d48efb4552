package fsm

import (
	"fmt"

	"github.com/weirbuild/weir/proto/pb"
)

// MaxMemory is the most memory that a worker may have, in bytes. Times MaxSlots, it fits an int64.
const MaxMemory = 1 << 50

// Resources is what a worker can give to jobs.
type Resources struct {
	Memory int64 // bytes, for all its jobs together; 0: the worker has not reported its resources

	// The most that one command, step or service may use; 0: no limit.
	StepMemory    int64
	StepCPUMillis int64
	StepPIDs      int64
}

// ResourcesOf reads a worker's report, which may be nil.
func ResourcesOf(m *pb.WorkerResources) Resources {
	if m.GetMemoryBytes() == 0 {
		return Resources{}
	}
	step := m.GetStepLimits()
	return Resources{
		Memory:        m.GetMemoryBytes(),
		StepMemory:    step.GetMemoryBytes(),
		StepCPUMillis: step.GetCpuMillis(),
		StepPIDs:      step.GetPids(),
	}
}

func resourcesPB(r Resources) *pb.WorkerResources {
	if r.Memory == 0 {
		return nil
	}
	return &pb.WorkerResources{
		MemoryBytes: r.Memory,
		StepLimits:  &pb.Limits{MemoryBytes: r.StepMemory, CpuMillis: r.StepCPUMillis, Pids: r.StepPIDs},
	}
}

func (r Resources) validate() error {
	if r.Memory < 0 || r.Memory > MaxMemory {
		return fmt.Errorf("%d bytes of memory are out of range: 0 to %d", r.Memory, int64(MaxMemory))
	}
	if min(r.StepMemory, r.StepCPUMillis, r.StepPIDs) < 0 {
		return fmt.Errorf("a limit of a step is negative: %d bytes, %d thousandths of a processor, %d processes",
			r.StepMemory, r.StepCPUMillis, r.StepPIDs)
	}
	return nil
}

// Reservation is the part of a worker that an attempt holds because its job asks for memory. Each
// of a worker's regular slots represents an equal part of the worker's memory. Extra slots
// represent no memory.
type Reservation struct {
	Slots  uint32 // slots taken, instead of the job's own Slots
	Memory int64  // bytes; less than the job asks for if no worker was large enough
}

func reservationOf(m *pb.Reservation) *Reservation {
	if m == nil {
		return nil
	}
	return &Reservation{Slots: m.GetSlots(), Memory: m.GetMemoryBytes()}
}

// ReservationPB returns a reservation as a message, or nil for nil.
func ReservationPB(r *Reservation) *pb.Reservation {
	if r == nil {
		return nil
	}
	return &pb.Reservation{Slots: r.Slots, MemoryBytes: r.Memory}
}

// isValidFor reports whether the reservation's numbers are in range for a job.
func (r *Reservation) isValidFor(j *Job) bool {
	return r.Slots >= j.Slots && r.Slots <= MaxSlots && r.Memory > 0 && r.Memory <= MaxMemory
}

// checkSlots refuses a job for which the worker has too few free slots. It also refuses a
// reservation that has more memory than its slots represent, which happens if the worker has
// changed since the leader decided.
func (w *Worker) checkSlots(j *Job, r *Reservation) *Refusal {
	needed := j.Slots
	free := w.freeFor(j)
	if r != nil {
		if !r.isValidFor(j) || r.Memory*int64(w.Slots) > int64(r.Slots)*w.Resources.Memory {
			return refusal(Refused, "job %d cannot have %d bytes of memory in %s of worker %s",
				j.ID, r.Memory, countWithNoun(r.Slots, "slot"), w.Name)
		}
		needed = r.Slots
		free = w.Free()
	}
	if free < needed {
		return refusal(Refused, "job %d needs %s, but worker %s has only %d of %d free",
			j.ID, countWithNoun(needed, "slot"), w.Name, free, w.Slots)
	}
	return nil
}

// SlotsOf returns the slots that one of the job's attempts takes on its worker.
func (j *Job) SlotsOf(a *Attempt) uint32 {
	if a.Reservation != nil {
		return a.Reservation.Slots
	}
	return j.Slots
}

// mayUseExtraSlots reports whether the job's last attempt counts against its worker's extra slots first.
func (j *Job) mayUseExtraSlots() bool { return j.Interactive && j.Last().Reservation == nil }
