package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/kindname"
	"github.com/weirbuild/weir/internal/plural"
	"github.com/weirbuild/weir/proto/jobkind"
)

// Reason says why a queued job waits.
type Reason struct {
	Why     string   // one line
	Details []string // further facts, a line each
}

// Explain says why a queued job waits. ahead is the number of jobs before it in the backlog.
func (p *Pool) Explain(id fsm.JobID, ahead int) Reason {
	p.InvalidateCapacity()
	r := Reason{Why: p.Why(id, ahead)}
	if j, ok := p.jobs[id]; ok {
		r.Details = append(p.explainRequest(j), p.explainDetails(j)...)
	}
	return r
}

// Why returns only the first line of Explain. It is cheap to call for many jobs, because it scans the
// workers once per class and caches the result until InvalidateCapacity.
func (p *Pool) Why(id fsm.JobID, ahead int) string {
	j, ok := p.jobs[id]
	switch {
	case !ok:
		return "about to be scheduled"
	case j.isClaimed():
		return fmt.Sprintf("waiting for %s on worker %q, which has %d free", slotCount(j.slotsOn(j.worker)), j.worker.name, max(j.worker.freeSlots(), 0))
	case j.place == granted:
		return fmt.Sprintf("about to start on worker %q", j.worker.name)
	case j.place == reserved:
		return fmt.Sprintf("reserved for worker %q, which has the cache for hint %q", j.worker.name, j.hint)
	case j.place == limited:
		return p.explainLimit(j)
	}
	c := p.classCapacity(j.class)
	switch {
	case c.unavailable != "":
		return c.unavailable
	case j.passedOverAt != 0 && j.class.asksForMemory():
		return fmt.Sprintf("waiting for a worker with enough free slots for %v", allotment{memory: j.class.best.memory})
	case j.passedOverAt != 0:
		return fmt.Sprintf("waiting for a worker with %s free", slotCount(j.class.slots))
	}
	return fmt.Sprintf("%s; %d of %s in use on the %s that can run it", p.describeTurn(j, ahead), c.busy, slotCount(c.slots), workerCount(c.workers))
}

// InvalidateCapacity makes the next calls of Why scan the workers again.
func (p *Pool) InvalidateCapacity() { p.capacityGeneration++ }

func (j *job) isClaimed() bool { return j.worker != nil && j.worker.claim == j }

// explainDetails returns further facts about a waiting job.
func (p *Pool) explainDetails(j *job) []string {
	switch {
	case j.isClaimed():
		return []string{"until then the worker only starts jobs expected to finish in time"}
	case j.place == granted, j.place == limited:
		return nil
	case j.place == reserved:
		return p.explainReserved(j)
	case p.classCapacity(j.class).unavailable != "":
		return p.explainInactiveWorkers()
	case j.passedOverAt != 0:
		left := max(p.policy.WideAfter-(p.now-j.passedOverAt), 0)
		return []string{fmt.Sprintf("smaller jobs may go first for another %v; then a worker keeps slots free for this one (--wide-after)", (time.Duration(left)*time.Millisecond + time.Second - 1).Truncate(time.Second))}
	}
	return slices.Concat(p.explainTurn(j), p.explainExtraSlots(j.class), p.explainAvoided(j.class), p.explainInactiveWorkers())
}

// capacity describes the workers that can run a class's jobs, and how busy they are.
type capacity struct {
	generation           uint64 // the Pool.capacityGeneration for which this is valid
	unavailable          string // why no worker can run them; empty: some can
	workers, slots, busy int
}

func (p *Pool) classCapacity(c *class) *capacity {
	if c.capacity.generation == p.capacityGeneration {
		return &c.capacity
	}
	fit, none := p.suitableWorkers(c)
	c.capacity = capacity{generation: p.capacityGeneration, unavailable: none, workers: len(fit)}
	for _, w := range fit {
		c.capacity.slots += w.slots
		c.capacity.busy += min(w.slots-w.freeSlots(), w.slots)
	}
	return &c.capacity
}

// explainAvoided names the workers that could run a job but that it avoids.
func (p *Pool) explainAvoided(c *class) (lines []string) {
	for _, name := range c.avoid {
		if w, ok := p.workers[name]; ok && w.isActive() && c.couldRun(w) && c.avoidsWorker(w) {
			lines = append(lines, fmt.Sprintf("avoids worker %q, where an earlier attempt ended, while other workers can run it", name))
		}
	}
	return lines
}

func (p *Pool) explainReserved(j *job) []string {
	before := 0
	j.worker.reserved.Scan(func(o *job) bool {
		before++
		return o != j
	})
	details := []string{
		fmt.Sprintf("%s ahead in that worker's own queue", jobCount(before-1)),
		fmt.Sprintf("that worker has %s, %d free", slotCount(j.worker.slots), max(j.worker.freeSlots(), 0)),
	}
	if p.isParked(j.worker, j) {
		details = append(details, "the first build with that hint is still running there; other jobs go first until it ends")
	}
	return slices.Concat(details, p.explainPatience(j), p.explainFullPoolWait(j))
}

// explainLimit says which limit on running jobs a job waits for.
func (p *Pool) explainLimit(j *job) string {
	for s := stages - 1; s >= 0; s-- {
		l := j.lanes[s]
		if l == nil {
			continue
		}
		for _, g := range l.limits {
			if g.free() == 0 {
				return p.explainLimitReached(j, s, g)
			}
		}
		if s == keyStage {
			if next := p.nextKeyLane(l.limits[0]); next != nil && next.client != j.client {
				return fmt.Sprintf("other jobs with concurrency key %q go first; the next is job %d of client %s", j.key, next.firstJob().id, next.client)
			}
			return fmt.Sprintf("other jobs with concurrency key %q go first", j.key)
		}
		return fmt.Sprintf("other jobs of client %s go first", j.client)
	}
	return "about to be scheduled"
}

func (p *Pool) explainLimitReached(j *job, stage int, g *limit) string {
	switch {
	case stage == keyStage:
		why := fmt.Sprintf("concurrency key %q has reached its limit of %s", j.key, runningCount(g.max))
		if p.isKeyHeldByOthers(j, g) {
			why += "; another client holds it, and all clients of a pool share its keys"
		}
		return why
	case g == p.poolLimit:
		return fmt.Sprintf("the pool has reached its limit of %s (--max-running)", runningCount(g.max))
	}
	return fmt.Sprintf("client %s has reached its limit of %s in this pool", j.client, runningCount(g.max))
}

// keyHolders lists up to two of the clients whose jobs run with a concurrency key.
type keyHolders struct {
	generation uint64 // the Pool.capacityGeneration for which this is valid
	clients    []string
}

// isKeyHeldByOthers reports whether a job of another client runs with a job's concurrency key.
func (p *Pool) isKeyHeldByOthers(j *job, g *limit) bool {
	h := &g.holders
	if h.generation != p.capacityGeneration {
		*h = keyHolders{generation: p.capacityGeneration}
		for _, l := range p.leases {
			if l.key == j.key && len(h.clients) < 2 && !slices.Contains(h.clients, l.client) {
				h.clients = append(h.clients, l.client)
			}
		}
	}
	return slices.ContainsFunc(h.clients, func(client string) bool { return client != j.client })
}

// suitableWorkers returns the active workers that can run the class's jobs, or why there are none.
func (p *Pool) suitableWorkers(c *class) (fit []*worker, why string) {
	connected, takers := 0, 0
	var willing, able []*worker
	for _, w := range p.workers {
		if !w.connected || !c.allowsWorker(w.name) {
			continue
		}
		connected++
		if !c.isKindAccepted(w) {
			continue
		}
		takers++
		if !c.canDecrypt(w) {
			continue
		}
		willing = append(willing, w)
		if c.hasLabels(w) {
			able = append(able, w)
		}
	}
	switch {
	case connected == 0 && c.worker != "":
		return nil, fmt.Sprintf("the job opens a directory on worker %q, which is not connected", c.worker)
	case connected == 0:
		return nil, "no worker of the pool is connected"
	case takers == 0:
		return nil, fmt.Sprintf("no connected worker of the pool takes %s jobs%s", kindname.Format(c.kind), p.adviseWorkerKinds(c))
	case len(willing) == 0:
		return nil, fmt.Sprintf("no connected worker of the pool has key %s, which the job's secrets are encrypted to", c.secretsKey)
	case len(able) == 0:
		return nil, p.explainLabels(c, willing)
	case !slices.ContainsFunc(able, c.hasFeatures):
		return nil, explainFeatures(c, able, len(able) == connected)
	}
	able = slices.DeleteFunc(able, func(w *worker) bool { return !c.hasFeatures(w) })
	largest := slices.MaxFunc(able, func(a, b *worker) int { return a.slots - b.slots })
	if largest.slots < c.slots {
		return nil, fmt.Sprintf("the job needs %s on one worker, but the largest suitable worker has %d", slotCount(c.slots), largest.slots)
	}
	able = slices.DeleteFunc(able, func(w *worker) bool { return w.slots < c.slots || !c.isLargeEnough(w.resources) })
	if len(able) == 0 {
		return nil, p.explainReturnWait(c)
	}
	for _, w := range able {
		if w.isActive() && !c.avoidsWorker(w) {
			fit = append(fit, w)
		}
	}
	if len(fit) > 0 {
		return fit, ""
	}
	if len(able) == 1 {
		return nil, fmt.Sprintf("the only suitable worker, %q, %s", able[0].name, able[0].inactive)
	}
	one := slices.MinFunc(able, func(a, b *worker) int { return strings.Compare(a.name, b.name) })
	return nil, fmt.Sprintf("none of the %d suitable workers is taking jobs: %q %s", len(able), one.name, one.inactive)
}

// kindSettings says for each kind of job which option asks for it, and which setting a worker needs.
var kindSettings = map[string]string{
	"command":  "a command without --image needs a worker with allow-command",
	"sandbox":  "--image needs a worker with allow-sandbox",
	"obuilder": "--obuilder needs a worker with allow-obuilder",
	"docker":   "--dockerfile needs a worker with the setting docker",
}

// adviseWorkerKinds returns a clause that says how the pool's workers get the class's jobs.
func (p *Pool) adviseWorkerKinds(c *class) string {
	name, isCustom := strings.CutPrefix(c.kind, jobkind.Custom(""))
	for _, w := range p.workers {
		if w.connected && w.isOClusters() && (c.kind == "docker" || c.kind == "obuilder" || isCustom) {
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

// explainFeatures says which features the workers lack that could otherwise run the class's jobs.
func explainFeatures(c *class, able []*worker, areAll bool) string {
	var lacking jobkind.Features
	for _, w := range able {
		lacking |= c.missingFeatures(w)
	}
	which := "suitable"
	if areAll {
		which = "connected"
	}
	why, first := lacking.Remedy(), ""
	if lacking == jobkind.Layers { // an older worker has joined since the upload
		why += ", or submit the job again (with --include-git=false)"
	}
	if !slices.ContainsFunc(able, func(w *worker) bool { return !w.isOClusters() }) {
		why = "they are OCluster's; add one of weir's own workers"
	}
	for _, w := range able {
		if own := jobkind.WhyMissing(w.missing, lacking); own != "" && (first == "" || w.name < first) {
			why, first = fmt.Sprintf("worker %q says: %s", w.name, own), w.name
		}
	}
	return fmt.Sprintf("no %s worker of the pool supports %v: %s", which, lacking, why)
}

// explainLabels says which labels the workers lack.
func (p *Pool) explainLabels(c *class, willing []*worker) string {
	for _, l := range c.labels {
		if !slices.ContainsFunc(willing, func(w *worker) bool { return slices.Contains(w.labels, l) }) {
			return fmt.Sprintf("no connected worker of the pool %shas label %s=%s", p.labelQualifier(c, l), l.Name, l.Value)
		}
	}
	names := make([]string, len(c.labels))
	for i, l := range c.labels {
		names[i] = l.Name + "=" + l.Value
	}
	return fmt.Sprintf("no connected worker of the pool has all the labels the job requires (%s)", strings.Join(names, ", "))
}

// labelQualifier returns a clause that excludes workers that have the label but cannot run the job.
// Without it the message would contradict 'weir worker list', which shows the label.
func (p *Pool) labelQualifier(c *class, l fsm.Label) string {
	what := ""
	for _, w := range p.workers {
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

// explainInactiveWorkers lists the connected workers that take no jobs or keep failing, by name.
func (p *Pool) explainInactiveWorkers() []string {
	var lines []string
	for _, w := range p.workers {
		if w.connected && w.inactive != "" {
			lines = append(lines, fmt.Sprintf("worker %q %s", w.name, w.inactive))
		} else if w.connected {
			lines = append(lines, p.ExplainStreak(w.name)...)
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
