package plan

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A job's memory takes its part of a worker's slots, so the width of a job depends on the worker. Slots
// remain the only unit in which jobs are packed, gathered for and shared. See Policy.ReserveMemory.

// Request holds the limits that a job asks for. Zero asks for nothing.
type Request struct {
	Memory    int64 // bytes
	CPUMillis int64
	PIDs      int64
	Services  int // each has the same limits as the job itself
}

// RequestOf returns the limits in a job's spec, or nil if it has none.
func RequestOf(spec *pb.JobSpec) *Request {
	l := spec.GetLimits()
	if l.GetMemoryBytes() == 0 && l.GetCpuMillis() == 0 && l.GetPids() == 0 {
		return nil
	}
	return &Request{Memory: l.MemoryBytes, CPUMillis: l.CpuMillis, PIDs: l.Pids, Services: len(spec.Services)}
}

// allotment is as much of a request as one worker can give.
type allotment struct {
	memory    int64 // for the job and its services together
	cpuMillis int64
	pids      int64
}

// allotmentFrom returns what a worker with these resources gives the job. One that has reported none
// is assumed to give everything.
func (r *Request) allotmentFrom(worker fsm.Resources) allotment {
	memory := withinLimit(r.Memory, worker.StepMemory) * int64(1+r.Services)
	return allotment{withinLimit(memory, worker.Memory), withinLimit(r.CPUMillis, worker.StepCPUMillis), withinLimit(r.PIDs, worker.StepPIDs)}
}

// inFull returns the allotment that satisfies the request.
func (r *Request) inFull() allotment { return r.allotmentFrom(fsm.Resources{}) }

// withinLimit lowers a request to a limit, where 0 means no limit.
func withinLimit(asked, limit int64) int64 {
	if limit == 0 {
		return asked
	}
	return min(asked, limit)
}

// exceeds orders allotments. Memory counts first, since a lack of it kills a job.
func (a allotment) exceeds(b allotment) bool {
	return cmp.Or(cmp.Compare(a.memory, b.memory), cmp.Compare(a.cpuMillis, b.cpuMillis), cmp.Compare(a.pids, b.pids)) > 0
}

// asksForMemory reports whether the class's jobs reserve memory, on workers that report theirs.
func (c *class) asksForMemory() bool { return c.request != nil && c.request.Memory > 0 }

func (c *class) reservesMemoryOn(w *worker) bool { return c.asksForMemory() && w.resources.Memory > 0 }

// slotsOn returns how many of a worker's slots a job of the class takes.
func (c *class) slotsOn(w *worker) int {
	if c.request == nil {
		return c.slots
	}
	return max(c.slots, c.request.slotsOn(w))
}

// slotsOn returns how many of a worker's slots stand for the memory that the job gets there.
func (r *Request) slotsOn(w *worker) int {
	all := w.resources.Memory
	if all == 0 {
		return 0
	}
	return int((r.allotmentFrom(w.resources).memory*int64(w.slots) + all - 1) / all)
}

// reservationOn returns what a job of the class reserves on a worker, or nil.
func (c *class) reservationOn(w *worker) *fsm.Reservation {
	if !c.reservesMemoryOn(w) {
		return nil
	}
	return &fsm.Reservation{Slots: uint32(c.slotsOn(w)), Memory: c.request.allotmentFrom(w.resources).memory}
}

// typicalSlots returns the slots of a job whose worker is not known yet: the mean over the connected
// workers that could run it, rounded up.
func (p *Pool) typicalSlots(c *class) int {
	if !c.asksForMemory() {
		return c.slots
	}
	slots, workers := 0, 0
	for _, w := range p.workers {
		if w.connected && c.couldRun(w) {
			slots += c.slotsOn(w)
			workers++
		}
	}
	if workers == 0 {
		return c.slots
	}
	return (slots + workers - 1) / workers
}

// maxExactRequests is how many classes with a request may have jobs before further requests are rounded
// up. Each class costs time in every decision, and a script could give each of its jobs another size.
const maxExactRequests = 64

// plannedRequest returns the request of the class for a job that has one.
func (p *Pool) plannedRequest(n Need) *Request {
	if !p.policy.ReserveMemory {
		return nil
	}
	if _, ok := p.classes[n.classKey()]; ok {
		return n.Request
	}
	inUse := 0
	for _, c := range p.classes {
		if c.request != nil && c.jobs > 0 {
			inUse++
		}
	}
	if inUse < maxExactRequests {
		return n.Request
	}
	r := n.Request
	return &Request{Memory: roundUp(r.Memory), CPUMillis: roundUp(r.CPUMillis), PIDs: roundUp(r.PIDs), Services: r.Services}
}

// roundUp rounds to one of four sizes for each doubling, which adds less than a quarter.
func roundUp(n int64) int64 {
	step := int64(1) << max(bits.Len64(uint64(n))-3, 0)
	return (n + step - 1) / step * step
}

// reclassifyRequests puts the jobs with a request into other classes, after Policy.ReserveMemory has changed.
func (p *Pool) reclassifyRequests() {
	var jobs []*job
	for _, j := range p.jobs {
		if j.request != nil && j.place != granted {
			jobs = append(jobs, j)
		}
	}
	if len(jobs) == 0 {
		return
	}
	slices.SortFunc(jobs, func(a, b *job) int { return cmp.Compare(a.id, b.id) })
	p.Batch(func() {
		for _, j := range jobs {
			again := p.originalJob(j)
			p.Remove(j.id)
			p.Queue(*again)
		}
	})
}
