package plan

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
)

// TestAgainstModel runs random histories through the pool and the model, and requires the same
// decisions from both. Half of the histories have the default policy, in which idle workers steal
// and smaller jobs may overtake multi-slot jobs for a while. Half have limits. Half have
// priorities, and jobs with earlier attempts that failed or lost their worker. Half begin with the
// load rule, and those with limits switch between the rules.
func TestAgainstModel(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for seed := range uint64(224) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { compareWithModel(t, seed) })
	}
}

// poolAndModel gives the same inputs to the pool and the model.
type poolAndModel struct {
	t      *testing.T
	random *rand.Rand
	pool   *Pool
	model  *model
	hints  fakeHints
	nextID fsm.JobID
	multi  bool // the history has jobs and workers with several slots, and with labels
	limits bool // the history has limits on running jobs, and concurrency keys
	tried  bool // jobs have priorities, and workers on which their earlier attempts ended
}

func compareWithModel(t *testing.T, seed uint64) {
	hints := fakeHints{}
	costs, policy := Costs{Cached: 1000, Uncached: 3000}, Policy{}
	if seed%4 >= 2 {
		policy = Policy{Steal: true, WideAfter: 4000}
	}
	policy.ByLoad = seed%32 >= 16
	tried := seed%16 >= 8
	if tried {
		costs.Uncached = 9000 // so that more jobs wait for a cache
	}
	w := &poolAndModel{
		t: t, random: rand.New(rand.NewPCG(seed, 1)), hints: hints, multi: seed%2 == 1, limits: seed%8 >= 4, tried: tried,
		pool: New(policy, fixedHistory{hints, costs}),
		model: &model{
			policy: policy, costs: costs, hints: hints, onWay: map[fsm.JobID]*modelJob{}, leases: map[fsm.LeaseID]*modelLease{},
			making: map[warmingCache]*modelLease{}, looked: map[string]*modelJob{}, used: map[string]int{}, own: map[string]int{}, admissionQueues: map[modelAdmissionQueue]int{},
			usages: map[string]*modelUsage{}, rates: map[string]float64{"a": 3},
		},
	}
	w.pool.SetClientRate("a", 3)
	w.pool.Resume()
	w.advance()
	for i := range 3 {
		w.join(fmt.Sprintf("w%d", i))
	}
	for step := range 400 {
		w.step()
		w.checkSameDecisions(fmt.Sprint("step ", step))
	}
	w.reload()
	w.suggest()
}

// checkSameDecisions checks that the pool and the model have made the same grants.
func (w *poolAndModel) checkSameDecisions(when string) {
	w.t.Helper()
	got, want := w.pool.TakeGrants(), w.model.grants
	w.model.grants = nil
	if !slices.Equal(got, want) {
		w.t.Fatalf("%s: the pool grants %v, the model %v", when, got, want)
	}
	if got, want := w.pool.Queued(), len(w.model.jobs); got != want {
		w.t.Fatalf("%s: the pool has %d queued, the model %d", when, got, want)
	}
	for _, j := range w.model.jobs {
		if in := w.pool.jobs[j.ID]; in.place != j.place || (in.worker != nil && in.worker.name != j.worker.Name) {
			w.t.Fatalf("%s: job %d is in place %d of the pool, %d of the model", when, j.ID, in.place, j.place)
		}
		if got := w.pool.jobs[j.ID].blocksOthers; got != j.isPromoted {
			w.t.Fatalf("%s: job %d is promoted in the pool: %v, in the model: %v", when, j.ID, got, j.isPromoted)
		}
	}
	checkIndexes(w.t, w.pool)
}

// reload rebuilds a pool, as after an election. Apart from grants in flight, it must plan like a new
// pool with the same inputs.
func (w *poolAndModel) reload() {
	m := w.model
	for _, j := range m.onWay {
		m.untrade(j)
	}
	for _, j := range m.jobs {
		m.untrade(j)
	}
	jobs := m.jobsWhere(func(*modelJob) bool { return true })
	leases := slices.SortedFunc(maps.Values(m.leases), func(a, b *modelLease) int { return cmp.Compare(a.ID, b.ID) })
	w.pool.Reset()
	w.pool.Load(len(jobs), func(yield func(Job) bool) {
		for _, j := range jobs {
			if !yield(j.original()) {
				return
			}
		}
	})
	m.paused, m.jobs, m.avoiding = true, nil, nil
	for client := range m.usages {
		m.ageUsage(client)
	}
	for _, j := range m.onWay {
		j.isCounted = false
	}
	clear(m.leases)
	clear(m.making)
	clear(m.looked)
	clear(m.admissionQueues)
	clear(m.used)
	for _, j := range m.onWay {
		m.adjustUsage(j.Client, j.Concurrency, 1)
	}
	for _, v := range m.workers {
		v.idle, v.wide = false, nil
	}
	for _, j := range jobs {
		m.queue(newModelJob(j.original()))
	}
	for _, l := range leases {
		w.pool.AddLease(l.Lease)
		m.addLease(l.Lease)
	}
	w.pool.Resume()
	m.asking = nil
	m.resume()
	w.checkSameDecisions("after a reload")
}

// suggest compares the pool's suggestion for a new job with what the model does when that job is
// queued last. The job may start at once without a suggestion if it backfills while a worker
// reserves slots.
func (w *poolAndModel) suggest() {
	w.nextID++
	late := w.job()
	late.Urgent, late.FairStart, late.Priority, late.Lost, late.Need.Avoid = false, 1<<40, 0, nil, nil
	late.Concurrency = "" // jobs with a concurrency key get no suggestion
	got := w.pool.Suggest(late).Worker()
	w.model.queue(newModelJob(late))
	want := ""
	if len(w.model.grants) > 0 {
		want = w.model.grants[0].Worker
	}
	if got != want && (got != "" || w.model.policy.WideAfter == 0) {
		w.t.Fatalf("for a job that arrives now the suggestion is %q, the grant %q", got, want)
	}
}

func (w *poolAndModel) labels(maxCount int) (labels []fsm.Label) {
	for i := range maxCount {
		if w.multi && w.random.IntN(3) == 0 {
			labels = append(labels, fsm.Label{Name: fmt.Sprint("l", i), Value: fmt.Sprint(w.random.IntN(2))})
		}
	}
	return labels
}

func (w *poolAndModel) need() Need {
	return Need{Kind: w.kind(), Slots: w.slots(4), Labels: w.labels(2)}
}

func (w *poolAndModel) kind() string {
	if !w.multi {
		return ""
	}
	return []string{"", "a", "b"}[w.random.IntN(3)]
}

func (w *poolAndModel) kinds() []string {
	if k := w.kind(); k != "" {
		return []string{k}
	}
	return nil
}

func (w *poolAndModel) slots(maxCount int) uint32 {
	if !w.multi {
		return 1
	}
	return uint32(1 + w.random.IntN(maxCount))
}

func (w *poolAndModel) join(name string) {
	offer := Worker{Name: name, Slots: w.slots(5), Labels: w.labels(3), Kinds: w.kinds(), Features: jobkind.AllFeatures}
	w.pool.Join(offer)
	m := &modelWorker{Worker: offer}
	w.model.workers = append(w.model.workers, m)
	w.model.updateAlternatives()
	w.model.rebalanceKeys()
	w.model.requeueWorker(m)
	w.model.matchWorkers()
}

func (w *poolAndModel) step() {
	switch n := w.random.IntN(24); {
	case n < 7:
		w.nextID++
		j := w.job()
		w.pool.Queue(j)
		w.model.queue(newModelJob(j))
	case n < 11:
		w.resolveGrant()
	case n < 15:
		w.endLease()
	case n < 16:
		id := fsm.JobID(w.random.IntN(int(w.nextID) + 1))
		w.pool.Remove(id)
		w.model.cancel(id)
	case n < 18:
		worker := w.model.workers[w.random.IntN(len(w.model.workers))]
		why := []string{"", "", "is draining"}[w.random.IntN(3)]
		w.pool.SetInactive(worker.Name, why)
		w.model.setInactive(worker, why)
	case n < 19:
		w.addHint(fmt.Sprint("h", w.random.IntN(3)), w.model.workers[w.random.IntN(len(w.model.workers))].Name)
	case n < 20:
		if len(w.model.workers) < 6 {
			w.join(fmt.Sprintf("w%d", len(w.model.workers)))
		}
	case n < 21 && w.limits:
		w.changeLimit()
	default:
		w.advance()
	}
}

// addHint notes that a worker has a cache hint.
func (w *poolAndModel) addHint(hint, worker string) (had bool) {
	had = slices.Contains(w.hints[hint], worker)
	if !had && hint != "" {
		w.hints[hint] = slices.Insert(w.hints[hint], 0, worker)
	}
	return had
}

func (w *poolAndModel) advance() {
	now := w.pool.now + 1 + w.random.Int64N(2000)
	w.pool.Advance(now)
	w.model.advance(now)
}

// changeLimit changes how many jobs may run at once, in the pool or of a client.
func (w *poolAndModel) changeLimit() {
	maxCount := w.random.IntN(5)
	if client := w.client(); w.random.IntN(2) == 0 {
		if w.model.own[client] != maxCount {
			w.model.reapplyLimits(func() { w.model.own[client] = maxCount })
		}
		w.pool.SetClientLimit(client, maxCount)
		return
	}
	p := w.model.policy
	p.MaxRunning, p.MaxRunningPerClient = 2*maxCount, w.random.IntN(4)
	if w.random.IntN(3) == 0 {
		p.ByLoad = !p.ByLoad
	}
	if p != w.model.policy {
		w.model.reapplyLimits(func() { w.model.policy = p })
	}
	w.pool.SetPolicy(p)
}

func (w *poolAndModel) client() string { return []string{"a", "b", "c"}[w.random.IntN(3)] }

func (w *poolAndModel) job() Job {
	j := Job{ID: w.nextID, Urgent: w.random.IntN(5) == 0, FairStart: w.random.Int64N(50), Client: w.client(), Need: w.need()}
	if n := w.random.IntN(5); n < 3 {
		j.Hint = fmt.Sprint("h", n)
	}
	if n := w.random.IntN(8); w.limits && n < 2 {
		j.Concurrency = []string{"k", "kk"}[n]
		j.AtMost, j.Need.Features = uint32(atMost(j.Concurrency)), jobkind.ConcurrencyKey
	}
	if w.tried {
		j.Priority = uint32(max(w.random.IntN(6)-2, 0))
		j.Hint = fmt.Sprint("h", w.random.IntN(3))
		if w.random.IntN(3) == 0 {
			j.Lost, j.Need.Avoid = w.randomWorkers(5), w.randomWorkers(5)
		}
	}
	return j
}

// randomWorkers returns some worker names, possibly of workers that have not joined yet.
func (w *poolAndModel) randomWorkers(among int) (names []string) {
	for i := range among {
		if w.random.IntN(4) == 0 {
			names = append(names, fmt.Sprintf("w%d", i))
		}
	}
	return names[:min(len(names), maxAvoided)]
}

// resolveGrant gives one of the grants in flight a random outcome.
func (w *poolAndModel) resolveGrant() {
	ids := slices.Sorted(maps.Keys(w.model.onWay))
	if len(ids) == 0 {
		return
	}
	id := ids[w.random.IntN(len(ids))]
	j := w.model.onWay[id]
	waits := false
	switch w.random.IntN(6) {
	case 0:
		waits = true
	case 1: // cancelled
	default:
		l := Lease{
			ID: fsm.LeaseID(id), Worker: j.worker.Name, Job: id, Slots: j.Need.Slots, Client: j.Client, Hint: j.Hint,
			Key: j.Concurrency, AtMost: j.AtMost, Started: w.pool.now, Cached: w.addHint(j.Hint, j.worker.Name),
		}
		if other := w.model.tradedBy(j); other != nil {
			w.pool.Move(other.ID, j.stateFairStart)
			w.model.move(other, j.stateFairStart)
		}
		w.pool.AddLease(l)
		w.model.addLease(l)
	}
	w.pool.ResolveGrant(id, waits)
	w.model.resolveGrant(id, waits)
}

func (w *poolAndModel) endLease() {
	if ids := slices.Sorted(maps.Keys(w.model.leases)); len(ids) > 0 {
		id := ids[w.random.IntN(len(ids))]
		w.pool.RemoveLease(id)
		w.model.removeLease(id)
	}
}
