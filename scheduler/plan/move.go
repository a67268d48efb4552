package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A running job may leave its worker because of a git server or a registry. If the job only waits for
// the server, it moves when another worker is free, and loses no attempt. If the worker lacks access,
// the job uses an attempt and avoids that worker. Neither changes where other jobs go.

// maxMoves is how often a job may move to a free worker.
const maxMoves = 2

// hasMoved reports whether an attempt has ended because its job moved to a free worker.
func hasMoved(a *fsm.Attempt) bool { return a.Outcome.GetServerWait() != nil }

// ServerWaitsOf returns how long a job has waited for servers on the workers that it has left for free ones.
func ServerWaitsOf(j *fsm.Job) (waits []*pb.ServerWait) {
	for i := range j.Attempts {
		if a := &j.Attempts[i]; hasMoved(a) {
			waits = append(waits, a.Outcome.ServerWait)
		}
	}
	return waits
}

// workerMovedFrom returns Job.MovedFrom for a waiting job.
func workerMovedFrom(j *fsm.Job) string {
	if last := j.Last(); last != nil && hasMoved(last) {
		return last.Worker
	}
	return ""
}

// FollowsMove reports whether a job's last attempt began because the job moved to a free worker.
func FollowsMove(j *fsm.Job) bool {
	return len(j.Attempts) > 1 && hasMoved(&j.Attempts[len(j.Attempts)-2])
}

// FindRoomToMove returns a free worker for a running job, and the slots that the job would take there.
// It returns "" if there is none, or if the job must stay. promised has the free slots of each worker
// that other moves are about to take.
func (p *Pool) FindRoomToMove(j *fsm.Job, promised map[string]int) (name string, slots int) {
	hasFreeSlots := !p.paused && p.idleFree != 0
	if !hasFreeSlots || j.Cancel != nil || explainStay(j) != "" {
		return "", 0
	}
	again := JobOf(j)
	again.Need.Avoid = avoidedBeforeLast(j)
	again.Need.LackedAccess = nil
	again.MovedFrom = j.Worker()
	c := p.classOf(p.needOf(again))
	c.idleReady.Scan(func(w *worker) bool {
		if w.name != j.Worker() && c.isAlternative(w) && w.idleFree-promised[w.name] >= c.slotsOn(w) {
			name = w.name
			slots = c.slotsOn(w)
		}
		return name == ""
	})
	return name, slots
}

// explainStay says why a job cannot move to a free worker, or returns "".
func explainStay(j *fsm.Job) string {
	if len(ServerWaitsOf(j)) >= maxMoves {
		return "it has moved twice already"
	}
	if spec := decodeSpec(j); spec.GetWorkspace() != nil || spec.GetReopens() != 0 {
		return "its directory is on this worker"
	}
	return ""
}

// ExplainServerWait says what becomes of a running job that its worker has offered to move.
func ExplainServerWait(j *fsm.Job) string {
	const wait = "it waits for a git server or a registry"
	if why := explainStay(j); why != "" {
		return wait + ", and stays because " + why
	}
	return wait + ", and moves once a suitable worker is free"
}

// avoidedBeforeLast returns the workers that a running job avoids because of its earlier attempts.
func avoidedBeforeLast(j *fsm.Job) []string {
	return earlierWorkers(j.Attempts[:len(j.Attempts)-1], false)
}

// HasWorkerToTry reports whether a suitable worker, busy or not, may have the access that the worker of
// a job's last attempt lacks. A worker that is about to reconnect, as after an election, counts too.
// So does an inactive worker for which mayResume returns true.
func (p *Pool) HasWorkerToTry(j *fsm.Job, mayResume func(worker string) bool) bool {
	isUntried := func(name string) bool {
		hasLacked := func(a fsm.Attempt) bool { return a.Worker == name && hasLackedAccess(&a) }
		return name != j.Worker() && !slices.ContainsFunc(j.Attempts, hasLacked)
	}
	need := JobOf(j).Need
	need.Avoid = nil
	need.LackedAccess = nil
	c := p.classOf(need)
	for name, w := range p.workers { // the order does not matter
		mayTakeJobs := w.isActive() || (w.connected && mayResume(name))
		if mayTakeJobs && c.suitsAsAlternative(w) && isUntried(name) {
			return true
		}
	}
	for name, away := range p.absent {
		if c.mightRunOn(away.record) && isUntried(name) {
			return true
		}
	}
	return false
}
