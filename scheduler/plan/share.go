package plan

import (
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// This file describes the clients' shares and turns to people. No decision depends on it.

// division holds what the shares are computed from.
type division struct {
	generation uint64  // the Pool.capacityGeneration for which this is valid
	slots      int     // of the workers that take jobs, without extra slots
	rates      float64 // the sum for the clients that have jobs
}

// shareOf returns the slots that a client would get if all clients with jobs wanted more.
func (p *Pool) shareOf(u *usage) float64 {
	if !u.hasJobs() {
		return 0
	}
	if p.division.generation != p.capacityGeneration {
		p.division = p.divideSlots()
	}
	return roundToTenth(float64(p.division.slots) * u.rate / max(p.division.rates, u.rate))
}

func (p *Pool) divideSlots() division {
	d := division{generation: p.capacityGeneration}
	for _, w := range p.workers {
		if w.isActive() {
			d.slots += w.slots
		}
	}
	var rates []float64
	for _, u := range p.usages {
		if u.hasJobs() {
			rates = append(rates, u.rate)
		}
	}
	slices.Sort(rates) // the order of a sum affects its rounding
	for _, rate := range rates {
		d.rates += rate
	}
	return d
}

func roundToTenth(n float64) float64 { return math.Round(10*n) / 10 }

// ShowShares lists the jobs, shares and slots of all clients in a pool.
func (p *Pool) ShowShares(s *fsm.State, pool string) (shares []*pb.ShareView) {
	p.InvalidateCapacity()
	for h := range s.Shares(pool) {
		v := &pb.ShareView{Client: h.Client, Waiting: int64(h.Waiting), Running: int64(h.Running)}
		if c, ok := s.Client(h.Client); ok {
			v.Rate = c.In(pool).Rate
		}
		if u, ok := p.usages[h.Client]; ok {
			v.ShareSlots, v.HeldSlots, v.RecentSlots = p.shareOf(u), int64(u.held), roundToTenth(u.recentAt(p.now))
		}
		if !p.policy.ByLoad {
			v.AheadMs = max(h.Next-s.Now(), 0)
		}
		shares = append(shares, v)
	}
	return shares
}

// CountAhead returns the number of jobs that go before a queued one. inState is its position in the
// state's queue. Under the load rule that means nothing, and only the client's own jobs are certain.
func (p *Pool) CountAhead(id fsm.JobID, inState int) int {
	if !p.policy.ByLoad {
		return inState
	}
	j, ok := p.jobs[id]
	if !ok {
		return 0
	}
	return sort.Search(j.usage.jobs.Len(), func(i int) bool {
		other, _ := j.usage.jobs.GetAt(i)
		return !rankLess(other, j)
	})
}

// describeTurn says why it is not the turn of a job in the backlog.
func (p *Pool) describeTurn(j *job, ahead int) string {
	if !p.policy.ByLoad {
		return p.describeAhead(j, ahead)
	}
	return fmt.Sprintf("client %s holds %s; its share is %v", j.client, slotCount(j.usage.held), p.shareOf(j.usage))
}

// explainTurn returns the details for describeTurn.
func (p *Pool) explainTurn(j *job) (lines []string) {
	if !p.policy.ByLoad {
		return nil
	}
	if ahead := p.CountAhead(j.id, 0); ahead > 0 {
		lines = append(lines, fmt.Sprintf("client %s has %s ahead of this one", j.client, jobCount(ahead)))
	}
	recent := roundToTenth(j.usage.recentAt(p.now))
	return append(lines, fmt.Sprintf("it has recently held %v on average; a free slot goes to the client that uses least of its share", recent))
}

// expectedOrder returns the jobs that the load rule would start next, if no running job ended.
func (p *Pool) expectedOrder(most int) (order []fsm.JobID) {
	var heads []*job // copies, with usages that may be changed
	for _, u := range p.usages {
		if first := minItem(u.jobs); first != nil {
			head, imagined := *first, *u
			head.usage = &imagined
			heads = append(heads, &head)
		}
	}
	slices.SortFunc(heads, compareBy(turnLess))
	heads = heads[:min(len(heads), most)]
	taken := map[*usage]int{}
	for len(heads) > 0 && len(order) < most {
		slices.SortFunc(heads, compareBy(turnLess))
		j, u := heads[0], heads[0].usage
		order = append(order, j.id)
		u.held += j.slots()
		u.load, u.lastStart = u.loadWith(u.held), p.starts+uint64(len(order))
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
