package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// CountUnrunnable returns the number of queued jobs that no worker could run, even if it were idle.
// registered are the pool's workers in the state.
func (p *Pool) CountUnrunnable(registered []*fsm.Worker) (n int) {
	for c := range p.unrunnableClasses(registered) {
		n += c.jobs
	}
	return n
}

// Unrunnable returns the jobs that CountUnrunnable counts, with their clients. It looks at all
// queued jobs if there are any such jobs.
func (p *Pool) Unrunnable(registered []*fsm.Worker) map[fsm.JobID]string {
	classes := p.unrunnableClasses(registered)
	if len(classes) == 0 {
		return nil
	}
	jobs := map[fsm.JobID]string{}
	for id, j := range p.jobs {
		if classes[j.class] {
			jobs[id] = j.client
		}
	}
	return jobs
}

func (p *Pool) unrunnableClasses(registered []*fsm.Worker) map[*class]bool {
	classes := map[*class]bool{}
	for _, c := range p.classes {
		if c.jobs > 0 && !slices.ContainsFunc(registered, func(w *fsm.Worker) bool { return p.mightRun(c, w) }) {
			classes[c] = true
		}
	}
	return classes
}

// mightRun reports whether a worker could run the jobs of a class. For a disconnected worker only
// the slots and labels are known, so it is assumed to meet all other requirements.
func (p *Pool) mightRun(c *class, record *fsm.Worker) bool {
	if w, ok := p.workers[record.Name]; ok && w.connected {
		return c.couldRun(w)
	}
	return c.mightRunOn(record)
}

func (c *class) mightRunOn(record *fsm.Worker) bool {
	return c.slots <= int(record.Slots) && c.hasLabels(&worker{labels: record.Labels}) && c.allowsWorker(record.Name)
}
