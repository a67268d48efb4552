package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/kindname"
	"github.com/weirbuild/weir/internal/text/plural"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// This file explains to a user why a job waits. It takes no part in scheduling, and changes only its own caches.
// Jobs with the same requirements form a class, so most of an answer is worked out once for the whole class.

// Reason says why a queued job waits.
type Reason struct {
	Why     string   // one line
	Details []string // further facts, a line each
	Cause   pb.WaitCause
}

// Explain says why a queued job waits. ahead is the number of jobs ahead of this one in the backlog.
func (e *Explainer) Explain(id fsm.JobID, ahead int) Reason {
	e.InvalidateCapacity()
	r := Reason{Why: e.Why(id, ahead)}
	if j, ok := e.pool.jobs[id]; ok {
		r.Details = append(e.explainRequest(j), e.explainDetails(j)...)
		r.Cause = e.findCause(j)
	}
	return r
}

// findCause returns what keeps a job waiting, whatever other jobs do.
func (e *Explainer) findCause(j *job) pb.WaitCause {
	switch {
	case j.place == awaiting:
		return pb.WaitCause_WAIT_CAUSE_ABSENT_WORKER
	case j.place == granted, j.place == reserved, j.hasSlotReservation():
		return pb.WaitCause_WAIT_CAUSE_UNSPECIFIED
	case e.pool.awaitsUnready(j.class):
		return pb.WaitCause_WAIT_CAUSE_INACTIVE_WORKER
	}
	return e.classCapacity(j.class).cause
}

// Why returns only the first line of Explain. Calling Why for many jobs is cheap: the workers are scanned
// once per class, and the result is cached until InvalidateCapacity.
func (e *Explainer) Why(id fsm.JobID, ahead int) string {
	j, ok := e.pool.jobs[id]
	switch {
	case !ok:
		return "about to be scheduled"
	case j.hasSlotReservation():
		return fmt.Sprintf("waiting for %s on worker %q, which has %d free",
			slotCount(j.slotsOn(j.worker)), j.worker.name, max(j.worker.freeSlots(), 0))
	case j.place == granted:
		return fmt.Sprintf("about to start on worker %q", j.worker.name)
	case j.place == reserved && j.worker.name == j.roomOn:
		return fmt.Sprintf("reserved for worker %q, which has made room for it on its disk", j.worker.name)
	case j.place == reserved:
		return fmt.Sprintf("reserved for worker %q, which has the cache for hint %q", j.worker.name, j.hint)
	case j.place == awaiting:
		return e.explainExpectedWorker(j)
	case j.place == limited:
		return e.explainLimit(j)
	case e.pool.awaitsUnready(j.class):
		return e.explainUnreadyWait(j)
	}
	c := e.classCapacity(j.class)
	switch {
	case c.unavailable != "":
		return c.unavailable
	case j.passedOverAt != 0 && j.class.asksForMemory():
		return fmt.Sprintf("waiting for a worker with enough free slots for %v", allotment{memory: j.class.best.memory})
	case j.passedOverAt != 0:
		return fmt.Sprintf("waiting for a worker with %s free", slotCount(j.class.slots))
	}
	why := fmt.Sprintf("%s; %d of %s in use on the %s that can run it",
		e.describeTurn(j, ahead), c.busy, slotCount(c.slots), workerCount(c.workers))
	for _, name := range e.pool.suspects[j.class.client].avoided {
		w, ok := e.pool.workers[name]
		isSuitable := ok && w.isActive() && j.class.couldRun(w)
		if isSuitable && j.class.avoidsByName(w) {
			return why + fmt.Sprintf("; it avoids worker %q, where its client's jobs keep failing", name)
		}
	}
	return why
}

// InvalidateCapacity makes the next calls of Why scan the workers again.
func (e *Explainer) InvalidateCapacity() { e.capacityGeneration++ }

// hasSlotReservation reports whether a worker is keeping slots free until this job fits.
func (j *job) hasSlotReservation() bool { return j.worker != nil && j.worker.wideJob == j }

// explainDetails returns further facts about a waiting job.
func (e *Explainer) explainDetails(j *job) []string {
	switch {
	case j.hasSlotReservation():
		return []string{"until then the worker only starts jobs expected to finish in time"}
	case j.place == granted, j.place == limited, j.place == awaiting:
		return nil
	case j.place == reserved:
		return e.explainReserved(j)
	case e.classCapacity(j.class).unavailable != "":
		return e.explainInactiveWorkers()
	case j.passedOverAt != 0:
		left := max(e.pool.policy.WideAfter-(e.pool.now-j.passedOverAt), 0)
		overtaking := fmt.Sprintf("smaller jobs may go first for another %v; "+
			"then a worker keeps slots free for this one (--wide-after)",
			(time.Duration(left)*time.Millisecond + time.Second - 1).Truncate(time.Second))
		return slices.Concat([]string{overtaking}, e.explainUnusedWorkers(j))
	}
	return slices.Concat(e.explainTurn(j), e.explainExtraSlots(j.class), e.explainUnusedWorkers(j))
}

// capacity describes the workers that can run a class's jobs, and how busy those workers are.
type capacity struct {
	generation           uint64       // the Explainer.capacityGeneration at the time of the scan
	unavailable          string       // why no worker can run the jobs; empty if some worker can
	cause                pb.WaitCause // of unavailable
	workers, slots, busy int
}

// classCapacity returns the capacity for a class, and scans the workers if the cached one is out of date.
func (e *Explainer) classCapacity(c *class) *capacity {
	if c.capacity.generation == e.capacityGeneration {
		return &c.capacity
	}
	suitable, whyNone, cause := e.suitableWorkers(c)
	c.capacity = capacity{generation: e.capacityGeneration, unavailable: whyNone, cause: cause, workers: len(suitable)}
	for _, w := range suitable {
		c.capacity.slots += w.slots
		c.capacity.busy += min(w.slots-w.freeSlots(), w.slots)
	}
	return &c.capacity
}

// explainLimit says which limit on running jobs holds a job back: that of its concurrency key, its
// client or the pool. The job waits at the last limit stage that it has reached.
func (e *Explainer) explainLimit(j *job) string {
	for s := stages - 1; s >= 0; s-- {
		q := j.admissionQueues[s]
		if q == nil {
			continue
		}
		for _, lim := range q.limits {
			if lim.free() == 0 {
				return e.explainLimitReached(j, s, lim)
			}
		}
		if s == keyStage {
			if next := e.pool.limits.nextKeyQueue(q.limits[0]); next != nil && next.client != j.client {
				return fmt.Sprintf("other jobs with concurrency key %q go first; the next is job %d of client %s",
					j.key, next.firstJob().id, next.client)
			}
			return fmt.Sprintf("other jobs with concurrency key %q go first", j.key)
		}
		return fmt.Sprintf("other jobs of client %s go first", j.client)
	}
	return "about to be scheduled"
}

func (e *Explainer) explainLimitReached(j *job, stage int, lim *limit) string {
	switch {
	case stage == keyStage:
		why := fmt.Sprintf("concurrency key %q has reached its limit of %s", j.key, runningCount(lim.max))
		if e.isKeyHeldByOthers(j, lim) {
			why += "; another client holds it, and all clients of a pool share its keys"
		}
		return why
	case lim == e.pool.limits.pool:
		return fmt.Sprintf("the pool has reached its limit of %s (--max-running)", runningCount(lim.max))
	}
	return fmt.Sprintf("client %s has reached its limit of %s in this pool", j.client, runningCount(lim.max))
}

// keyHolders lists up to two of the clients whose jobs run with a concurrency key.
type keyHolders struct {
	generation uint64 // the Explainer.capacityGeneration at the time of the scan
	clients    []string
}

// isKeyHeldByOthers reports whether a job of another client runs with a job's concurrency key.
func (e *Explainer) isKeyHeldByOthers(j *job, lim *limit) bool {
	h := &lim.holders
	if h.generation != e.capacityGeneration {
		*h = keyHolders{generation: e.capacityGeneration}
		for _, l := range e.pool.leases {
			if l.key == j.key && len(h.clients) < 2 && !slices.Contains(h.clients, l.client) {
				h.clients = append(h.clients, l.client)
			}
		}
	}
	return slices.ContainsFunc(h.clients, func(client string) bool { return client != j.client })
}

// capableWorkers returns the connected workers that could run the class's jobs, or why there are none. The workers pass
// one filter after another: connection, kind of job, key for secrets, labels, features and size. The first
// filter that leaves no worker gives the reason.
func (e *Explainer) capableWorkers(c *class) (candidates []*worker, why string) {
	connected := 0
	acceptingKind := 0
	var withKey []*worker
	for _, w := range e.pool.workers {
		if !w.connected || !c.allowsWorker(w.name) {
			continue
		}
		connected++
		if !c.isKindAccepted(w) {
			continue
		}
		acceptingKind++
		if !c.canDecrypt(w) {
			continue
		}
		withKey = append(withKey, w)
		if c.hasLabels(w) {
			candidates = append(candidates, w)
		}
	}
	switch {
	case connected == 0 && c.worker != "":
		return nil, fmt.Sprintf("the job opens a directory on worker %q, which is not connected", c.worker)
	case connected == 0:
		return nil, "no worker of the pool is connected"
	case acceptingKind == 0:
		return nil, fmt.Sprintf("no connected worker of the pool takes %s jobs%s", kindname.Format(c.kind), e.adviseWorkerKinds(c))
	case len(withKey) == 0:
		return nil, fmt.Sprintf("no connected worker of the pool has key %s, which the job's secrets are encrypted to", c.secretsKey)
	case len(candidates) == 0:
		return nil, e.explainLabels(c, withKey)
	case !slices.ContainsFunc(candidates, c.hasFeatures):
		return nil, explainFeatures(c, candidates, len(candidates) == connected)
	}
	candidates = slices.DeleteFunc(candidates, func(w *worker) bool { return !c.hasFeatures(w) })
	largest := slices.MaxFunc(candidates, func(a, b *worker) int { return a.slots - b.slots })
	if largest.slots < c.slots {
		return nil, fmt.Sprintf("the job needs %s on one worker, but the largest suitable worker has %d", slotCount(c.slots), largest.slots)
	}
	candidates = slices.DeleteFunc(candidates, func(w *worker) bool { return w.slots < c.slots || !c.isLargeEnough(w.resources) })
	if len(candidates) == 0 {
		return nil, e.explainReturnWait(c)
	}
	return candidates, ""
}

// suitableWorkers returns the capable workers that take the class's jobs now, or why there are none.
func (e *Explainer) suitableWorkers(c *class) (suitable []*worker, why string, cause pb.WaitCause) {
	candidates, why := e.capableWorkers(c)
	if len(candidates) == 0 {
		return nil, why, pb.WaitCause_WAIT_CAUSE_NO_WORKER
	}
	for _, w := range candidates {
		if w.isActive() && !c.avoidsWorker(w) {
			suitable = append(suitable, w)
		}
	}
	if len(suitable) > 0 {
		return suitable, "", pb.WaitCause_WAIT_CAUSE_UNSPECIFIED
	}
	cause = pb.WaitCause_WAIT_CAUSE_INACTIVE_WORKER
	if len(candidates) == 1 {
		return nil, fmt.Sprintf("the only suitable worker, %q, %s", candidates[0].name, candidates[0].inactive), cause
	}
	first := slices.MinFunc(candidates, func(a, b *worker) int { return strings.Compare(a.name, b.name) })
	return nil, fmt.Sprintf("none of the %d suitable workers is taking jobs: %q %s", len(candidates), first.name, first.inactive), cause
}

// kindSettings says for each kind of job which option asks for it, and which setting a worker needs.
var kindSettings = map[string]string{
	"command":  "a command without --image needs a worker with allow-command",
	"sandbox":  "--image needs a worker with allow-sandbox",
	"obuilder": "--obuilder needs a worker with allow-obuilder",
	"docker":   "--dockerfile needs a worker with the setting docker",
}

// adviseWorkerKinds returns a clause that names the setting with which a worker would accept the class's kind of job.
func (e *Explainer) adviseWorkerKinds(c *class) string {
	name, isCustom := strings.CutPrefix(c.kind, jobkind.Custom(""))
	isOClusterKind := c.kind == "docker" || c.kind == "obuilder" || isCustom
	for _, w := range e.pool.workers {
		if w.connected && w.isOClusterWorker() && isOClusterKind {
			return fmt.Sprintf(": if OCluster's workers build them, add %s to the gateway's --worker-kinds", c.kind)
		}
	}
	if isCustom {
		return fmt.Sprintf(": --kind %s needs a worker with custom: %[1]s=PATH", name)
	}
	if advice, ok := kindSettings[c.kind]; ok {
		return ": " + advice
	}
	return ""
}

// explainFeatures says which features the candidates lack, and how to get them. If some candidates have reported why
// they lack a feature, the message quotes the first of those workers by name.
func explainFeatures(c *class, candidates []*worker, areAllConnected bool) string {
	var lacking jobkind.Features
	for _, w := range candidates {
		lacking |= c.missingFeatures(w)
	}
	which := "suitable"
	if areAllConnected {
		which = "connected"
	}
	why := lacking.Remedy()
	quotedWorker := ""
	if !slices.ContainsFunc(candidates, func(w *worker) bool { return !w.isOClusterWorker() }) {
		why = "they are OCluster's; add one of weir's own workers"
	}
	for _, w := range candidates {
		if own := jobkind.WhyMissing(w.missing, lacking); own != "" && (quotedWorker == "" || w.name < quotedWorker) {
			why = fmt.Sprintf("worker %q says: %s", w.name, own)
			quotedWorker = w.name
		}
	}
	return fmt.Sprintf("no %s worker of the pool supports %v: %s", which, lacking, why)
}

// explainLabels names a required label that none of the given workers has, or else all the required labels.
func (e *Explainer) explainLabels(c *class, withKey []*worker) string {
	for _, l := range c.labels {
		if !slices.ContainsFunc(withKey, func(w *worker) bool { return slices.Contains(w.labels, l) }) {
			return fmt.Sprintf("no connected worker of the pool %shas label %s=%s", e.labelQualifier(c, l), l.Name, l.Value)
		}
	}
	names := make([]string, len(c.labels))
	for i, l := range c.labels {
		names[i] = l.Name + "=" + l.Value
	}
	return fmt.Sprintf("no connected worker of the pool has all the labels the job requires (%s)", strings.Join(names, ", "))
}

// labelQualifier returns a clause that excludes workers that have the label but cannot run the job.
// Without the clause, the message would contradict 'weir worker list', which shows the label.
func (e *Explainer) labelQualifier(c *class, l fsm.Label) string {
	what := ""
	for _, w := range e.pool.workers {
		switch {
		case !w.connected || !slices.Contains(w.labels, l):
		case c.isKindAccepted(w):
			return "that has key " + c.secretsKey + " "
		default:
			what = fmt.Sprintf("that takes %s jobs ", kindname.Format(c.kind))
		}
	}
	return what
}

// explainInactiveWorkers lists the connected workers that take no jobs or are blamed, by name.
func (e *Explainer) explainInactiveWorkers() []string {
	var lines []string
	for _, w := range e.pool.workers {
		if w.connected && w.inactive != "" {
			lines = append(lines, fmt.Sprintf("worker %q %s", w.name, w.inactive))
		} else if w.connected {
			lines = append(lines, e.ExplainBlame(w.name)...)
		}
	}
	slices.Sort(lines)
	return lines
}

func slotCount(n int) string { return formatCount(n, "slot", "slots") }

func jobCount(n int) string { return formatCount(n, "job", "jobs") }

func runningCount(n int) string { return formatCount(n, "running job", "running jobs") }

func workerCount(n int) string { return formatCount(n, "worker", "workers") }

func formatCount(n int, one, many string) string {
	if n == 0 {
		return "no " + many
	}
	return plural.Count(n, one, many)
}

// ExplainBlame returns one line that describes a worker that is blamed for failures. It returns nil
// for any other worker.
func (e *Explainer) ExplainBlame(worker string) []string {
	b := e.pool.ShowBlame(worker)
	if b == nil {
		return nil
	}
	line := fmt.Sprintf("worker %q has failed %d attempts at work that succeeds elsewhere", worker, b.Failures)
	switch {
	case b.NextTryMsFromNow > 0:
		left := time.Duration(b.NextTryMsFromNow) * time.Millisecond
		line += fmt.Sprintf(", and is held back for another %v", max(left.Round(time.Second), time.Second))
	case b.HeldBack:
		line += ", and gets one job at a time"
	}
	return []string{line}
}
