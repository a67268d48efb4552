package plan

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A job that requests memory takes the same fraction of a worker's slots as of its memory, so the
// number of slots that a job needs depends on the worker. Slots remain the only unit for packing
// jobs, reserving room for them and sharing the pool. See Policy.ReserveMemory.

// Request holds the resource limits that a job asks for. A zero field means that the job does not
// ask for that limit.
type Request struct {
	Memory    int64 // bytes
	CPUMillis int64
	PIDs      int64
	Services  int // number of service containers; each has the same limits as the job itself
}

// RequestOf returns the limits in a job's spec, or nil if it has none.
func RequestOf(spec *pb.JobSpec) *Request {
	l := spec.GetLimits()
	if l.GetMemoryBytes() == 0 && l.GetCpuMillis() == 0 && l.GetPids() == 0 {
		return nil
	}
	return &Request{Memory: l.MemoryBytes, CPUMillis: l.CpuMillis, PIDs: l.Pids, Services: len(spec.Services)}
}

// allotment is the part of a job's Request that one worker can give.
type allotment struct {
	memory    int64 // for the job and its services together
	cpuMillis int64
	pids      int64
}

// allotmentFrom returns what a worker with these resources gives the job. A worker that has
// reported no resources is assumed to satisfy the whole request.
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

// exceeds reports whether a is a larger allotment than b. Memory is compared first, since a lack of
// memory kills a job.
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

// slotsOn returns how many of a worker's slots correspond to the memory that the job gets there,
// rounded up.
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
	slots := 0
	workers := 0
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

// maxExactRequests is how many classes with a request may have jobs before further requests are
// rounded up, so that they share classes. Each class costs time in every decision, and a script
// could give each of its jobs a different size.
const maxExactRequests = 64

// plannedRequest returns the request under which a job is classified. It is nil if the pool ignores
// requests, and rounded up if there are too many different requests.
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

// roundUp rounds n up to one of four steps between consecutive powers of two, which adds less than
// a quarter.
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
