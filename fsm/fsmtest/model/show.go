package model

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

func stateList(s ...pb.JobState) []pb.JobState { return s }

func showPool(p *fsm.Pool) string {
	return fmt.Sprintf("%s since %d: queued %d, back-off %d, running %d, settled %d, workers %d, hints %d%s",
		p.Name, p.Created, p.Queued, p.Backoff, p.Running, p.Settled, p.Workers, p.Hints, showPause(p.Pause))
}

func (m *Model) showPools() string {
	var pools []*fsm.Pool
	for _, name := range slices.Sorted(maps.Keys(m.pools)) {
		if m.pools[name].deleted {
			continue
		}
		p := &fsm.Pool{
			Name: name, Created: m.pools[name].created, Pause: m.pools[name].pause, Queued: m.countJobs(name, "", queued),
			Backoff: m.countJobs(name, "", backoff), Running: m.countJobs(name, "", running), Settled: m.countJobs(name, "", finished),
		}
		for _, w := range m.workers {
			if w.Pool == name {
				p.Workers++
			}
		}
		for pair := range m.hints {
			if pair[0] == name {
				p.Hints++
			}
		}
		pools = append(pools, p)
	}
	return showLines(pools, showPool)
}

func showWorker(w *fsm.Worker) string {
	return fmt.Sprintf("%s/%s since %d: slots %d, resources %v, free %d, leases %d, labels %v, key %x, capability %q, begun %d%s",
		w.Pool, w.Name, w.FirstSeen, w.Slots, w.Resources, w.Free(), w.Leases, w.Labels, w.Key[:4], w.Capability, w.Begun, showPause(w.Pause))
}

func (m *Model) showWorkers() string {
	return showLines(m.workersByName(), func(w *fsm.Worker) string {
		counted := *w
		for _, j := range m.jobsRunningOn(w) {
			counted.Leases++
			counted.Used += j.SlotsOf(j.Last())
			if j.Interactive && j.Last().Reservation == nil {
				counted.UsedInteractive += j.Slots
			}
		}
		return showWorker(&counted)
	})
}

func showShare(h *fsm.Share) string {
	return fmt.Sprintf("%s/%s: next %d, waiting %d, running %d", h.Pool, h.Client, h.Next, h.Waiting, h.Running)
}

func (m *Model) showShares() string {
	shown := map[[2]string]string{}
	for share, next := range m.next {
		shown[share] = showShare(&fsm.Share{
			Pool: share[0], Client: share[1], Next: next,
			Waiting: m.countJobs(share[0], share[1], queued, backoff), Running: m.countJobs(share[0], share[1], running),
		})
	}
	return showLines(slices.Sorted(maps.Values(shown)), func(s string) string { return s })
}

func showClient(c *fsm.Client) string {
	return fmt.Sprintf("%s: %v, and %v, cache group %q, first job %v, sees %v", c.Name, c.Allowance, c.Pools, c.CacheGroup, c.FirstJob, c.Sees)
}

func (m *Model) showClients() string {
	return showLines(slices.Sorted(maps.Keys(m.clients)), func(name string) string {
		c := &fsm.Client{Name: name, Allowance: m.allowances[[2]string{name, ""}], CacheGroup: m.cacheGroups[name], FirstJob: m.firstJobs[name]}
		for _, pool := range slices.Sorted(maps.Keys(m.pools)) {
			if own := m.allowances[[2]string{name, pool}]; own != (fsm.Allowance{}) {
				c.Pools = append(c.Pools, fsm.PoolAllowance{Pool: pool, Allowance: own})
			}
		}
		c.Sees = m.listSharedWith(name)
		return showClient(c)
	})
}

func showCapability(c *fsm.Capability) string {
	return fmt.Sprintf("%s %v client %q pools %v since %d, revoked %d, trust %q, expires %d, warns from %d, used %d",
		c.ID, c.Kind, c.Client, c.Pools, c.Created, c.Revoked, fsm.DescribeTrust(c.Trust), c.Expires, c.WarnsFrom, c.Used)
}
