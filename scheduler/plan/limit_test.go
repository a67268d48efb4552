package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
)

// TestLimitsHold runs random histories of jobs with concurrency keys, priorities and limits. No limit
// is ever exceeded, and no job waits that could start.
func TestLimitsHold(t *testing.T) {
	for seed := range testenv.Shrink(t, uint64(300), 15) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { newLimitFixture(t, seed).run() })
	}
}

type limitFixture struct {
	t      *testing.T
	random *rand.Rand
	pool   *Pool
	policy Policy
	own    map[string]int
	jobs   map[fsm.JobID]Job
	onWay  []Grant
	runs   []fsm.LeaseID // each lease has the number of its job
	held   []fsm.LeaseID
	nextID fsm.JobID
}

func newLimitFixture(t *testing.T, seed uint64) *limitFixture {
	g := &limitFixture{t: t, random: rand.New(rand.NewPCG(seed, 3)), jobs: map[fsm.JobID]Job{}, own: map[string]int{}}
	hints := fakeHints{"h0": {"w0"}, "h1": {"w1", "w2"}}
	g.pool = New(Policy{}, fixedHistory{hints, Costs{Cached: 10, Uncached: 30}})
	g.pool.Resume()
	for i := range 3 {
		g.pool.Join(Worker{Name: fmt.Sprint("w", i), Slots: uint32(1 + g.random.IntN(4)), Features: jobkind.ConcurrencyKey * jobkind.Features(min(i, 1))})
	}
	return g
}

func (g *limitFixture) run() {
	for range 300 {
		g.step()
		g.onWay = append(g.onWay, g.pool.TakeGrants()...)
		checkIndexes(g.t, g.pool)
		g.checkLimits()
		g.checkNoIdleWorker()
		if g.t.Failed() {
			return
		}
	}
	g.drain()
}

func (g *limitFixture) step() {
	switch n := g.random.IntN(20); {
	case n < 7:
		g.queue()
	case n < 12:
		g.resolveGrant()
	case n < 16:
		g.endLease()
	case n < 17 && len(g.held) > 0:
		i := g.random.IntN(len(g.held))
		g.pool.FreeKey(g.held[i])
		g.held = append(g.held[:i:i], g.held[i+1:]...)
	case n < 18 && g.random.IntN(2) == 0:
		g.pool.SetInactive(fmt.Sprint("w", g.random.IntN(3)), []string{"", "", "rests"}[g.random.IntN(3)])
	case n < 18:
		g.pool.Remove(fsm.JobID(g.random.Uint64N(uint64(g.nextID) + 1)))
	case n < 19:
		g.policy = Policy{MaxRunning: g.random.IntN(3) * 3, MaxRunningPerClient: g.random.IntN(3) * 2}
		g.pool.SetPolicy(g.policy)
	default:
		client := fmt.Sprint("c", g.random.IntN(3))
		g.own[client] = g.random.IntN(3)
		g.pool.SetClientLimit(client, g.own[client])
	}
}

func (g *limitFixture) queue() {
	g.nextID++
	j := Job{
		ID: g.nextID, Urgent: g.random.IntN(6) == 0, FairStart: g.random.Int64N(50), Client: fmt.Sprint("c", g.random.IntN(3)),
		Priority: uint32(max(g.random.IntN(6)-3, 0)), Need: Need{Slots: uint32(1 + g.random.IntN(2))},
	}
	if n := g.random.IntN(5); n < 2 {
		j.Concurrency, j.AtMost, j.Need.Features = fmt.Sprint("k", n), uint32(1+n), jobkind.ConcurrencyKey
	}
	if g.random.IntN(6) == 0 {
		j.Need.Avoid = []string{fmt.Sprint("w", g.random.IntN(3))}
	}
	if n := g.random.IntN(4); n < 2 {
		j.Hint = fmt.Sprint("h", n)
	}
	g.jobs[j.ID] = j
	g.pool.Queue(j)
}

func (g *limitFixture) resolveGrant() {
	if len(g.onWay) == 0 {
		return
	}
	i := g.random.IntN(len(g.onWay))
	grant := g.onWay[i]
	g.onWay = append(g.onWay[:i:i], g.onWay[i+1:]...)
	if g.random.IntN(6) == 0 {
		g.pool.ResolveGrant(grant.Job, true)
		return
	}
	j := g.jobs[grant.Job]
	g.pool.AddLease(Lease{
		ID: fsm.LeaseID(j.ID), Job: j.ID, Worker: grant.Worker, Slots: j.Need.Slots, Client: j.Client,
		Key: j.Concurrency, AtMost: j.AtMost,
	})
	g.pool.ResolveGrant(j.ID, false)
	g.runs = append(g.runs, fsm.LeaseID(j.ID))
}

func (g *limitFixture) endLease() {
	if len(g.runs) == 0 {
		return
	}
	i := g.random.IntN(len(g.runs))
	id := g.runs[i]
	g.runs = append(g.runs[:i:i], g.runs[i+1:]...)
	if j := g.jobs[fsm.JobID(id)]; j.Concurrency != "" && g.random.IntN(3) == 0 {
		g.pool.HoldKey(id, j.Concurrency, j.AtMost)
		g.held = append(g.held, id)
	}
	g.pool.RemoveLease(id)
}

// counts returns the running and granted jobs by pool, client and key.
func (g *limitFixture) counts() (all int, clients, keys map[string]int) {
	clients, keys = map[string]int{}, map[string]int{}
	count := func(id fsm.JobID) {
		j := g.jobs[id]
		all++
		clients[j.Client]++
		keys[j.Concurrency]++
	}
	for _, grant := range g.onWay {
		count(grant.Job)
	}
	for _, id := range g.runs {
		count(fsm.JobID(id))
	}
	for _, id := range g.held {
		keys[g.jobs[fsm.JobID(id)].Concurrency]++
	}
	return all, clients, keys
}

// checkLimits checks that the pool's own counts are right, and that no key exceeds its limit, which
// never changes.
func (g *limitFixture) checkLimits() {
	all, clients, keys := g.counts()
	if got := g.pool.limits.pool.used(); got != all {
		g.t.Errorf("%d jobs run, counted as %d", all, got)
	}
	for name, limit := range g.pool.limits.clients {
		if limit.used() != clients[name] {
			g.t.Errorf("%d jobs of %s run, counted as %d", clients[name], name, limit.used())
		}
	}
	for key, n := range keys {
		if maxCount := map[string]int{"k0": 1, "k1": 2}[key]; key != "" && n > maxCount {
			g.t.Errorf("%d jobs take key %s, at most %d may", n, key, maxCount)
		}
	}
}

// checkNoIdleWorker checks that no worker idles while a job could start there.
func (g *limitFixture) checkNoIdleWorker() {
	all, clients, keys := g.counts()
	for _, j := range g.pool.jobs {
		maxCount := g.policy.MaxRunningPerClient
		if own := g.own[j.client]; own > 0 {
			maxCount = own
		}
		switch {
		case j.place == granted, j.place == awaitingSlots, j.place == reserved && !j.worker.idle,
			g.policy.MaxRunning > 0 && all >= g.policy.MaxRunning, maxCount > 0 && clients[j.client] >= maxCount,
			j.key != "" && keys[j.key] >= j.keyMax:
			continue
		}
		for _, w := range g.pool.workers {
			if w.idle && w.freeSlots() >= j.slotsOn(w) && j.class.fitsWorker(w) && j.place != limited {
				g.t.Errorf("job %d waits (%d) and %s has %d slots free", j.id, j.place, w.name, w.freeSlots())
			}
		}
		if j.place == limited {
			g.checkLimitedJob(j)
		}
	}
}

// checkLimitedJob checks that a job below all limits waits only for other jobs of its client and
// class, or for an earlier one with its key.
func (g *limitFixture) checkLimitedJob(j *job) {
	for _, l := range j.admissionQueues {
		if l == nil {
			continue
		}
		isEarlier := func(other *admissionQueue) bool { return other.admitted.Len() > 0 && keyLess(other.firstJob(), j) }
		if l.stage == keyStage && slices.ContainsFunc(l.limits[0].admissionQueues.Items(), isEarlier) {
			continue
		}
		if _, shut := l.blocked.Get(j); shut && l.admitted.Len() < l.freeCapacity() {
			g.t.Errorf("job %d is shut out and there is room", j.id)
		}
	}
}

// drain lets everything run to its end: nothing may be left behind.
func (g *limitFixture) drain() {
	for i := range 3 {
		g.pool.SetInactive(fmt.Sprint("w", i), "")
	}
	g.onWay = append(g.onWay, g.pool.TakeGrants()...)
	for len(g.onWay)+len(g.runs)+len(g.held) > 0 {
		for len(g.held) > 0 {
			g.pool.FreeKey(g.held[0])
			g.held = g.held[1:]
		}
		g.resolveGrant()
		g.endLease()
		g.onWay = append(g.onWay, g.pool.TakeGrants()...)
	}
	for _, j := range g.pool.jobs {
		if j.key == "" || len(g.pool.workers) > 1 {
			for _, w := range g.pool.workers {
				if j.class.fitsWorker(w) {
					g.t.Errorf("job %d was left behind (%d)", j.id, j.place)
				}
			}
		}
	}
	if len(g.pool.jobs) == 0 && len(g.pool.limits.admissionQueues)+len(g.pool.limits.keys)+len(g.pool.limits.clients) > 0 {
		g.t.Errorf("%d lanes, %d keys and %d clients are left", len(g.pool.limits.admissionQueues), len(g.pool.limits.keys), len(g.pool.limits.clients))
	}
}

// Grants do not slow down when a hundred thousand jobs wait for one key at its limit.
func BenchmarkFullKey(b *testing.B) {
	for _, shut := range []int{0, 100_000} {
		b.Run(fmt.Sprint(shut), func(b *testing.B) {
			p := New(Policy{}, fixedHistory{fakeHints{}, Costs{Cached: 10, Uncached: 600}})
			p.Resume()
			for id := range fsm.JobID(shut) {
				p.Queue(Job{ID: 1_000_000 + id, Client: "c", Need: Need{Slots: 1, Features: jobkind.ConcurrencyKey}, Concurrency: "k", AtMost: 1})
			}
			p.Join(Worker{Name: "w", Slots: 2, Features: jobkind.AllFeatures})
			p.TakeGrants()
			b.ResetTimer()
			for i := range b.N {
				id := fsm.JobID(i + 1)
				p.Queue(Job{ID: id, Client: "d", Need: Need{Slots: 1}})
				if len(p.TakeGrants()) != 1 {
					b.Fatal("not granted")
				}
				p.ResolveGrant(id, false)
			}
		})
	}
}
