package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// This file describes the clients' shares and turns to users. No scheduling decision depends on it.

// fairShares caches how the pool's slots are divided among the clients.
type fairShares struct {
	generation   uint64 // the Explainer.capacityGeneration for which this is valid
	slotsPerRate float64
}

// shareOf returns the slots that a client would get if all clients with jobs wanted more.
func (e *Explainer) shareOf(u *usage) float64 {
	if e.fairShares.generation != e.capacityGeneration {
		e.fairShares = fairShares{e.capacityGeneration, e.divideSlots()}
	}
	return roundToTenth(min(e.fairShares.slotsPerRate*u.rate, e.maxSlotsFor(u)))
}

// maxSlotsFor returns the largest share that a client could use. A limit of n running jobs counts
// as n slots.
func (e *Explainer) maxSlotsFor(u *usage) float64 {
	if u.held == 0 && firstMatching(u.jobs, func(j *job) bool { return e.classCapacity(j.class).unavailable == "" }) == nil {
		return 0
	}
	if limit := e.pool.limits.maxRunningFor(u.client); limit > 0 {
		return float64(max(limit, u.held))
	}
	return math.Inf(1)
}

// divideSlots returns the share of slots for a client with rate 1. Slots that a client cannot use
// are divided among the other clients.
func (e *Explainer) divideSlots() (slotsPerRate float64) {
	slots := 0
	for _, w := range e.pool.workers {
		if w.isActive() && !w.isHeldBack {
			slots += w.slots
		}
	}
	if e.pool.policy.MaxRunning > 0 {
		slots = min(slots, max(e.pool.policy.MaxRunning, e.pool.LeasedSlots()))
	}
	type demand struct{ maxSlots, rate float64 }
	var demands []demand
	for _, u := range e.pool.usages.byClient {
		demands = append(demands, demand{e.maxSlotsFor(u), u.rate})
	}
	slices.SortFunc(demands, func(a, b demand) int {
		return cmp.Or(cmp.Compare(a.maxSlots/a.rate, b.maxSlots/b.rate), cmp.Compare(a.rate, b.rate))
	})
	left := float64(slots)
	rates := 0.0
	for _, d := range demands {
		rates += d.rate
	}
	for _, d := range demands {
		slotsPerRate = left / rates
		if slotsPerRate*d.rate <= d.maxSlots {
			break
		}
		left -= d.maxSlots
		rates -= d.rate
	}
	return slotsPerRate
}

// averageHeld returns the average number of slots that a client has recently held. It corrects for
// the time before this leader began to track usage, which usage.recent counts as idle for all
// clients.
func (t *usageTable) averageHeld(u *usage, now int64) float64 {
	watched := ageAverage(0, 1, now-t.watchedSince)
	if watched <= 0 {
		return float64(u.held)
	}
	return roundToTenth(u.recentAt(now) / watched)
}

func roundToTenth(n float64) float64 { return math.Round(10*n) / 10 }

// ShowShares lists the jobs, shares and slots of all clients in a pool.
func (e *Explainer) ShowShares(s *fsm.State, pool string) (shares []*pb.ShareView) {
	e.InvalidateCapacity()
	for h := range s.Shares(pool) {
		v := &pb.ShareView{Client: h.Client, Waiting: int64(h.Waiting), Running: int64(h.Running)}
		if c, ok := s.Client(h.Client); ok {
			v.Rate = c.In(pool).Rate
		}
		if u, ok := e.pool.usages.byClient[h.Client]; ok {
			v.ShareSlots = e.shareOf(u)
			v.HeldSlots = int64(u.held)
			v.RecentSlots = e.pool.usages.averageHeld(u, e.pool.now)
		}
		if !e.pool.policy.ByLoad {
			v.AheadMs = max(h.Next-s.Now(), 0)
		}
		shares = append(shares, v)
	}
	return shares
}

// CountAhead returns the number of jobs that go before a queued job. inState is the job's position
// in the state's queue. Under the load rule that position means nothing, so CountAhead counts only
// the jobs of the same client, which are certain to go first.
func (e *Explainer) CountAhead(id fsm.JobID, inState int) int {
	if !e.pool.policy.ByLoad {
		return inState
	}
	j, ok := e.pool.jobs[id]
	if !ok {
		return 0
	}
	return sort.Search(j.usage.jobs.Len(), func(i int) bool {
		other, _ := j.usage.jobs.GetAt(i)
		return !rankLess(other, j)
	})
}

// describeTurn says why a job in the backlog has not had its turn yet.
func (e *Explainer) describeTurn(j *job, ahead int) string {
	if !e.pool.policy.ByLoad {
		return e.describeAhead(j, ahead)
	}
	if j.urgent {
		return "it is urgent, and goes before all jobs that are not"
	}
	return fmt.Sprintf("client %s holds %s; its share is %v", j.client, slotCount(j.usage.held), e.shareOf(j.usage))
}

// explainTurn returns the details for describeTurn.
func (e *Explainer) explainTurn(j *job) (lines []string) {
	if !e.pool.policy.ByLoad {
		return nil
	}
	if ahead := e.CountAhead(j.id, 0); ahead > 0 {
		lines = append(lines, fmt.Sprintf("client %s has %s ahead of this one", j.client, jobCount(ahead)))
	}
	if j.urgent {
		return lines
	}
	if e.hasUrgentBacklog() {
		lines = append(lines, "urgent jobs are waiting, and go first")
	}
	return append(lines, fmt.Sprintf("it has recently held %v on average; a free slot goes to the client that uses least of its share",
		e.pool.usages.averageHeld(j.usage, e.pool.now)))
}

func (e *Explainer) hasUrgentBacklog() bool {
	for _, c := range e.pool.classes {
		if j := c.waiting.first(); j != nil && j.urgent && e.classCapacity(c).unavailable == "" {
			return true
		}
	}
	return false
}

// expectedOrder returns the jobs that the load rule would start next, if no running job ended.
func (e *Explainer) expectedOrder(maxCount int) (order []fsm.JobID) {
	var heads []*job // copies of each client's first job and usage, which may be changed
	for _, u := range e.pool.usages.byClient {
		if first := minItem(u.jobs); first != nil {
			head := *first
			imagined := *u
			head.usage = &imagined
			heads = append(heads, &head)
		}
	}
	slices.SortFunc(heads, compareBy(turnLess))
	heads = heads[:min(len(heads), maxCount)]
	taken := map[*usage]int{}
	for len(heads) > 0 && len(order) < maxCount {
		slices.SortFunc(heads, compareBy(turnLess))
		j := heads[0]
		u := heads[0].usage
		order = append(order, j.id)
		u.held += e.pool.typicalSlots(j.class)
		u.load = u.loadWith(u.held)
		u.lastStart = e.pool.usages.starts + uint64(len(order))
		taken[u]++
		if next, ok := u.jobs.GetAt(taken[u]); ok {
			*j = *next
			j.usage = u
		} else {
			heads = heads[1:]
		}
	}
	return order
}

// describeAhead describes the jobs ahead of a waiting job. ahead is their number in the backlog.
// With priorities that number is only approximate, since priorities reorder a client's jobs.
func (e *Explainer) describeAhead(j *job, ahead int) string {
	switch e.topPriorityJob(j) {
	case nil:
		return jobCount(ahead) + " ahead"
	case j:
		if ahead > 0 && j.class.interactive {
			return "it starts at the next turn of client " + j.client
		}
		if ahead > 0 {
			return "at most " + jobCount(ahead) + " ahead"
		}
		return "no jobs ahead"
	}
	return fmt.Sprintf("other jobs of client %s go first because of their priority", j.client)
}

// topPriorityJob returns the runnable job with the highest priority among those with j's client and
// urgency, or nil if none of them has a priority.
func (e *Explainer) topPriorityJob(j *job) (best *job) {
	if e.pool.prioritized == 0 {
		return nil
	}
	ordinary := &job{client: j.client, urgent: j.urgent}
	for _, c := range e.pool.classes { // the order does not matter
		o := higherPriorityJob(c.prioritized, ordinary)
		isHighest := o != nil && (best == nil || priorityLess(o, best))
		if isHighest && e.classCapacity(c).unavailable == "" {
			best = o
		}
	}
	return best
}
