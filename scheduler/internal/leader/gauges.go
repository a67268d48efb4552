package leader

import (
	"cmp"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// maxShownClients is how many clients of a pool get their own time series. The rest are summed under a
// name that no client can have.
const (
	maxShownClients = 20
	otherClients    = "(others)"
)

// gauges are read from the state and the leader's memory at scrape time. Only the leader reports them,
// so a sum over all nodes is correct. No gauge iterates over all jobs.
type gauges struct {
	leader                   *Leader
	submitted                *prometheus.Desc
	perPool                  []poolGauge
	clients                  *prometheus.Desc
	workers, streaks, blames *prometheus.Desc
	share, held, recent      *prometheus.Desc
}

// poolGauge is a gauge with one value per pool.
type poolGauge struct {
	desc *prometheus.Desc
	read func(*poolStats) int
}

// poolStats describes a pool at one moment.
type poolStats struct {
	*fsm.Pool
	urgent  int
	wanted  int          // slots that the pool could use now
	waiting []clientJobs // waiting jobs of each client
	workerCounts
}

type clientJobs struct {
	client string
	jobs   int
}

// registerGauges registers the gauges.
func (m *metrics) registerGauges(l *Leader) {
	if m.registry == nil {
		return
	}
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("weir_"+name, help, labels, nil)
	}
	gauge := func(name, help string, read func(*poolStats) int) poolGauge {
		return poolGauge{desc(name, help, "pool"), read}
	}
	m.registry.MustRegister(&gauges{
		leader:    l,
		submitted: desc("jobs_submitted_total", "Jobs that the cluster has accepted since it was created."),
		clients: desc("client_jobs_waiting", "Waiting jobs of a client. "+
			"Only the 20 clients with the most are listed by name.", "pool", "client"),
		share: desc("client_slots_share", "A client's share of the slots, by the rates of the clients that have jobs.", "pool", "client"),
		held: desc("client_slots_held", "Slots of a client's running jobs. "+
			"Only the 20 clients that use the most are listed by name.", "pool", "client"),
		recent:  desc("client_slots_recent", "Slots that a client has held on average, with a half-life of five minutes.", "pool", "client"),
		workers: desc("workers", "Registered workers, by state as in weir worker list.", "pool", "state"),
		streaks: desc("failures_in_a_row",
			"Attempts that have failed in a row on a worker. Only ready workers with five or more are listed.", "pool", "worker"),
		blames: desc("failures_blamed",
			"Attempts that have failed on a worker although the same work succeeds elsewhere. "+
				"Only ready workers that are blamed are listed.", "pool", "worker"),
		perPool: []poolGauge{
			gauge("jobs_queued", "Queued jobs.", func(f *poolStats) int { return f.Queued }),
			gauge("jobs_queued_urgent", "Queued jobs that are urgent.", func(f *poolStats) int { return f.urgent }),
			gauge("jobs_backoff", "Jobs waiting to be tried again after a failed attempt.", func(f *poolStats) int { return f.Backoff }),
			gauge("leases", "Leases that workers hold.", func(f *poolStats) int { return f.Running }),
			gauge("jobs_finished", "Finished jobs that the pool still keeps.", func(f *poolStats) int { return f.Settled }),
			gauge("workers_connected", "Workers with a session on this node.", func(f *poolStats) int { return f.connected }),
			gauge("workers_lost", "Registered workers that are neither connected nor paused.", func(f *poolStats) int { return f.lost }),
			gauge("workers_held_back", "Ready workers that are held back because they keep failing.", func(f *poolStats) int { return f.heldBack }),
			gauge("slots", "Slots of connected workers.", func(f *poolStats) int { return f.slots }),
			gauge("slots_free", "Free slots of connected workers that are not held back.", func(f *poolStats) int { return f.free }),
			gauge("slots_wanted",
				"Slots of running jobs, of waiting jobs that more workers would start, and of workers that are held back.",
				func(f *poolStats) int { return f.wanted }),
		},
	})
}

func (g *gauges) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{g.submitted, g.clients, g.workers, g.streaks, g.blames, g.share, g.held, g.recent} {
		out <- d
	}
	for _, p := range g.perPool {
		out <- p.desc
	}
}

// Collect implements prometheus.Collector. It reports nothing unless this node leads.
func (g *gauges) Collect(out chan<- prometheus.Metric) {
	t, err := g.leader.currentTerm()
	if err != nil {
		return
	}
	var pools []*poolStats
	var submitted uint64
	t.store.View(func(s *fsm.State) {
		submitted = s.Submitted()
		for p := range s.Pools() {
			pools = append(pools, &poolStats{Pool: p, urgent: s.UrgentQueued(p.Name), waiting: waitingByClient(s, p.Name)})
		}
	})
	out <- prometheus.MustNewConstMetric(g.submitted, prometheus.CounterValue, float64(submitted))
	send := func(d *prometheus.Desc, n int, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...)
	}
	for _, f := range pools {
		f.workerCounts = t.countWorkers(f.Name, f.Workers)
		f.wanted = t.countWantedSlots(f.Name)
		for _, p := range g.perPool {
			send(p.desc, p.read(f), f.Name)
		}
		for state, n := range f.states {
			send(g.workers, n, f.Name, state)
		}
		for worker, n := range f.streaks {
			send(g.streaks, n, f.Name, worker)
		}
		for worker, n := range f.blames {
			send(g.blames, n, f.Name, worker)
		}
		for _, c := range topWaitingClients(f.waiting) {
			send(g.clients, c.jobs, f.Name, c.client)
		}
		for _, v := range topShares(t.listShares(f.Name)) {
			out <- prometheus.MustNewConstMetric(g.share, prometheus.GaugeValue, v.ShareSlots, f.Name, v.Client)
			out <- prometheus.MustNewConstMetric(g.recent, prometheus.GaugeValue, v.RecentSlots, f.Name, v.Client)
			send(g.held, int(v.HeldSlots), f.Name, v.Client)
		}
	}
}

// listShares returns the shares of a pool's clients that have jobs, or recently had.
func (t *term) listShares(pool string) (shares []*pb.ShareView) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, ok := t.pools[pool]; ok {
		t.store.View(func(s *fsm.State) { shares = p.plan.Explainer().ShowShares(s, pool) })
	}
	return slices.DeleteFunc(shares, func(v *pb.ShareView) bool { return v.Waiting+v.Running == 0 && v.RecentSlots == 0 })
}

// topShares returns the clients that use the most slots, plus one entry for all others.
func topShares(all []*pb.ShareView) []*pb.ShareView {
	if len(all) <= maxShownClients {
		return all
	}
	slices.SortStableFunc(all, func(a, b *pb.ShareView) int {
		return cmp.Compare(float64(b.HeldSlots)+b.RecentSlots, float64(a.HeldSlots)+a.RecentSlots)
	})
	others := &pb.ShareView{Client: otherClients}
	for _, v := range all[maxShownClients:] {
		others.ShareSlots += v.ShareSlots
		others.HeldSlots += v.HeldSlots
		others.RecentSlots += v.RecentSlots
	}
	return append(all[:maxShownClients], others)
}

// countWantedSlots returns how many slots a pool could use now.
func (t *term) countWantedSlots(pool string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch p, ok := t.pools[pool]; {
	case !ok:
		return 0
	case p.pause != nil:
		return p.plan.LeasedSlots()
	default:
		return p.plan.WantedSlots()
	}
}

func waitingByClient(s *fsm.State, pool string) (all []clientJobs) {
	for h := range s.Shares(pool) {
		if h.Waiting > 0 {
			all = append(all, clientJobs{h.Client, h.Waiting})
		}
	}
	return all
}

// topWaitingClients returns the clients with the most waiting jobs, plus one entry for all others.
func topWaitingClients(all []clientJobs) []clientJobs {
	if len(all) <= maxShownClients {
		return all
	}
	slices.SortFunc(all, func(a, b clientJobs) int { return cmp.Or(cmp.Compare(b.jobs, a.jobs), cmp.Compare(a.client, b.client)) })
	others := clientJobs{client: otherClients}
	for _, c := range all[maxShownClients:] {
		others.jobs += c.jobs
	}
	return append(all[:maxShownClients], others)
}
