package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// limitTable holds a pool's limits and admission queues, and removes those that are no longer used. It admits no
// job: see limit.go for that.
type limitTable struct {
	pool    *limit
	clients map[string]*limit // clients with jobs that run or wait for a limit
	keys    map[string]*limit // by concurrency key

	maxPerClient    int            // how many jobs of one client may run at once; 0: no limit
	clientOverrides map[string]int // clients that have their own maximum

	admissionQueues map[admissionKey]*admissionQueue
	lastQueueNo     uint64

	heldKeys map[fsm.LeaseID]string // ended leases that still hold their concurrency key
	retrying map[fsm.JobID]string   // the concurrency keys of jobs in back-off
}

func newLimitTable(policy Policy) limitTable {
	return limitTable{
		pool:            newLimit(policy.MaxRunning),
		clients:         map[string]*limit{},
		keys:            map[string]*limit{},
		maxPerClient:    policy.MaxRunningPerClient,
		clientOverrides: map[string]int{},
		admissionQueues: map[admissionKey]*admissionQueue{},
		heldKeys:        map[fsm.LeaseID]string{},
		retrying:        map[fsm.JobID]string{},
	}
}

// updateMaximums gives the limits of the pool and the clients their current maximums.
func (t *limitTable) updateMaximums(policy Policy) {
	t.pool.max = policy.MaxRunning
	t.maxPerClient = policy.MaxRunningPerClient
	for client, g := range t.clients {
		g.max = t.maxRunningFor(client)
	}
}

func (t *limitTable) maxRunningFor(client string) int {
	if own := t.clientOverrides[client]; own > 0 {
		return own
	}
	return t.maxPerClient
}

func (t *limitTable) clientLimit(client string) *limit {
	g, ok := t.clients[client]
	if !ok {
		g = newLimit(t.maxRunningFor(client))
		t.clients[client] = g
	}
	return g
}

// keyLimit returns the limit of a concurrency key, and creates it with the maximum most if
// necessary. An existing limit keeps its maximum, since only jobs that the state has accepted may
// change that.
func (t *limitTable) keyLimit(key string, maxRunning int) *limit {
	g, ok := t.keys[key]
	if !ok {
		g = newLimit(maxRunning)
		t.keys[key] = g
	}
	return g
}

// updateKeyLimit returns the key's limit and sets its maximum, for a job or lease that the state has
// accepted. All jobs with one key have the same maximum.
func (t *limitTable) updateKeyLimit(key string, maxRunning int) *limit {
	g := t.keyLimit(key, maxRunning)
	g.max = maxRunning
	return g
}

func (t *limitTable) limitsAt(j *job, stage int) (limits []*limit) {
	if stage == keyStage {
		if j.key != "" {
			limits = append(limits, t.updateKeyLimit(j.key, j.keyMax))
		}
		return limits
	}
	for _, g := range []*limit{t.clientLimit(j.client), t.pool} {
		if g.max > 0 {
			limits = append(limits, g)
		}
	}
	return limits
}

// dropUnused removes limits that no job waits for or counts against.
func (t *limitTable) dropUnused(client, key string) {
	if g, ok := t.clients[client]; ok && g.isUnused() {
		delete(t.clients, client)
	}
	if g, ok := t.keys[key]; ok && g.isUnused() && len(g.retrying) == 0 {
		delete(t.keys, key)
	}
}

// isUnused reports whether no job counts against the limit, and none is queued for it.
func (l *limit) isUnused() bool { return l.used() == 0 && l.admissionQueues.Len() == 0 }

func (t *limitTable) getOrAddQueue(j *job, stage int, limits []*limit) *admissionQueue {
	k := admissionKey{stage: stage, class: j.class, client: j.client}
	less := priorityLess
	if stage == keyStage {
		k.key = j.key
		less = keyLess
	}
	q, ok := t.admissionQueues[k]
	if !ok {
		t.lastQueueNo++
		q = &admissionQueue{admissionKey: k, no: t.lastQueueNo, limits: limits, admitted: newTree(less), blocked: newTree(less)}
		t.admissionQueues[k] = q
		for _, g := range limits {
			g.admissionQueues.Set(q)
		}
	}
	return q
}

// leaveQueue removes a job from its admission queue at a stage. It returns the admission queue if other jobs are in it.
func (t *limitTable) leaveQueue(j *job, stage int) *admissionQueue {
	q := j.admissionQueues[stage]
	if q == nil {
		return nil
	}
	j.admissionQueues[stage] = nil
	q.admitted.Delete(j)
	q.blocked.Delete(j)
	if q.admitted.Len()+q.blocked.Len() > 0 {
		return q
	}
	delete(t.admissionQueues, q.admissionKey)
	for _, g := range q.limits {
		g.admissionQueues.Delete(q)
	}
	t.dropUnused(q.client, q.key)
	return nil
}

func (t *limitTable) queuesInOrder() []*admissionQueue {
	return slices.SortedFunc(maps.Values(t.admissionQueues), func(a, b *admissionQueue) int { return cmp.Compare(a.no, b.no) })
}

// reset removes all jobs that wait for limits, and the leases that count against them.
func (t *limitTable) reset() {
	clear(t.admissionQueues)
	clear(t.heldKeys)
	clear(t.retrying)
	for _, limits := range []map[string]*limit{t.clients, t.keys, {"": t.pool}} {
		for name, g := range limits {
			g.leased = 0
			g.retrying = nil
			g.admissionQueues.Clear()
			if g.used() == 0 && g != t.pool {
				delete(limits, name)
			}
		}
	}
}
