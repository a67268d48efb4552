package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A job that has lacked access on a worker would only use up its attempts there. So it avoids that worker even
// if the others are connected but not ready, as while they prune their caches. They may never become ready, so
// this wait has a limit, and a job gets it only once.

// maxUnreadyWait is how long a job waits for unready workers, in ms.
const maxUnreadyWait = 120_000

// unreadyWait measures how long a job has waited for unready workers. Time in which it had to wait anyway, as
// for a busy worker, does not count.
type unreadyWait struct {
	spent     int64 // ms, until countedAt
	countedAt int64 // 0: the job was not in this wait at the last Advance
}

func hasLackedAccess(a *fsm.Attempt) bool {
	return a.Outcome.GetMachineFault() == pb.MachineFault_MACHINE_FAULT_NO_ACCESS
}

// workersWithoutAccess returns Need.LackedAccess for a waiting job. It returns nil if the job has had its wait:
// then it has gone back to a worker without access after maxUnreadyWait or more.
func workersWithoutAccess(j *fsm.Job) (names []string) {
	for i := range j.Attempts {
		a := &j.Attempts[i]
		hasGoneBack := slices.Contains(names, a.Worker)
		if hasGoneBack && a.Started-j.Attempts[i-1].Ended >= maxUnreadyWait {
			return nil
		}
		if !hasGoneBack && hasLackedAccess(a) {
			names = append(names, a.Worker)
		}
	}
	slices.Sort(names)
	return names
}

// isUnreadyAlternative reports whether the class's jobs would rather wait for a worker to become ready than
// return to one without access.
func (c *class) isUnreadyAlternative(w *worker) bool {
	isUntried := len(c.lackedAccess) > 0 && !slices.Contains(c.lackedAccess, w.name)
	return isUntried && w.connected && w.isUnready && c.couldRun(w)
}

// awaitsUnready reports whether the class's jobs avoid an active worker only because others are unready.
func (p *Pool) awaitsUnready(c *class) bool {
	if len(c.unready) == 0 || len(c.alternatives) > 0 {
		return false
	}
	return slices.ContainsFunc(c.lackedAccess, func(name string) bool {
		w, ok := p.workers[name]
		return ok && w.isActive() && c.couldRun(w) && c.avoidsByName(w)
	})
}

// advanceUnreadyWaits counts the time of the waits, and plans the jobs again whose wait is over.
func (p *Pool) advanceUnreadyWaits() {
	var over []fsm.JobID
	for id, wait := range p.unreadyWaits { // the order does not matter
		j := p.jobs[id]
		if wait.countedAt != 0 {
			wait.spent += p.now - wait.countedAt
		}
		wait.countedAt = 0
		if j.place == waiting && p.awaitsUnready(j.class) {
			wait.countedAt = p.now
			if wait.spent >= maxUnreadyWait {
				over = append(over, id)
			}
		}
		p.unreadyWaits[id] = wait
	}
	if len(over) == 0 {
		return
	}
	slices.Sort(over)
	p.Batch(func() {
		for _, id := range over {
			again := p.originalJob(p.jobs[id])
			again.Need.LackedAccess = nil
			p.Remove(id)
			p.Queue(*again)
		}
	})
}

// explainUnreadyWait says for which worker a job waits, and how much longer. Its class must await one.
func (e *Explainer) explainUnreadyWait(j *job) string {
	name := slices.Min(slices.Collect(maps.Keys(j.class.unready)))
	left := max(maxUnreadyWait-e.pool.unreadyWaits[j.id].spent, 0)
	return fmt.Sprintf("it has lacked access to a server, so it waits up to %v more for worker %q, which %s",
		formatMillis(left), name, e.pool.workers[name].inactive)
}
