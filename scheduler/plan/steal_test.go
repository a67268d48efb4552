package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// In random histories with stealing, the indexes stay consistent, and no job is granted twice at
// once. A worker never starts an ordinary job while an urgent job that it could start is in the
// backlog. Every other history has jobs with several slots.
func TestStealingKeepsOrder(t *testing.T) {
	stolen := 0
	for seed := range uint64(100) {
		w := newStealFixture(seed)
		for range 400 {
			w.step()
			for grants := w.pool.TakeGrants(); len(grants) > 0; grants = w.pool.TakeGrants() {
				for _, g := range grants {
					w.checkGrant(t, g)
				}
			}
			checkIndexes(t, w.pool)
		}
		stolen += w.stolen
	}
	if stolen < 100 {
		t.Errorf("only %d jobs were stolen", stolen)
	}
}

// stealFixture is a pool whose idle workers steal, with a record of its inputs.
type stealFixture struct {
	random *rand.Rand
	pool   *Pool
	hints  fakeHints
	jobs   map[fsm.JobID]Job
	leases []fsm.LeaseID
	now    int64
	last   fsm.JobID
	stolen int
	wide   bool
}

func newStealFixture(seed uint64) *stealFixture {
	w := &stealFixture{random: rand.New(rand.NewPCG(seed, 2)), hints: fakeHints{}, jobs: map[fsm.JobID]Job{}}
	w.wide = seed%2 == 1
	w.pool = New(Policy{Steal: true, WideAfter: 3000}, fixedHistory{w.hints, Costs{Cached: 1000, Uncached: 3000}})
	w.pool.Resume()
	for i := range 3 {
		w.pool.Join(Worker{Name: fmt.Sprint("w", i), Slots: uint32(1 + w.random.IntN(3))})
	}
	return w
}

func (w *stealFixture) step() {
	switch n := w.random.IntN(10); {
	case n < 4:
		w.last++
		j := Job{
			ID: w.last, Urgent: w.random.IntN(4) == 0, FairStart: w.random.Int64N(50),
			Hint: []string{"", "h0", "h1", "h2"}[w.random.IntN(4)], Need: Need{Slots: 1},
		}
		if w.wide {
			j.Need.Slots += uint32(w.random.IntN(3))
		}
		w.jobs[j.ID] = j
		w.pool.Queue(j)
	case n < 8 && len(w.leases) > 0:
		i := w.random.IntN(len(w.leases))
		w.pool.RemoveLease(w.leases[i])
		w.leases = slices.Delete(w.leases, i, i+1)
	default:
		before := w.pool.Queued()
		w.now += w.random.Int64N(2000)
		w.pool.Advance(w.now)
		w.stolen += before - w.pool.Queued() // in Advance, jobs start only by being stolen
	}
}

func (w *stealFixture) checkGrant(t *testing.T, g Grant) {
	j, ok := w.jobs[g.Job]
	if !ok {
		t.Fatalf("job %d is granted twice, or never was", g.Job)
	}
	delete(w.jobs, g.Job)
	had := slices.Contains(w.hints[j.Hint], g.Worker)
	if j.Hint != "" && !had {
		w.hints[j.Hint] = append(w.hints[j.Hint], g.Worker)
	}
	w.pool.AddLease(Lease{ID: fsm.LeaseID(j.ID), Worker: g.Worker, Job: j.ID, Slots: j.Need.Slots, Hint: j.Hint, Started: w.now, Cached: had})
	w.pool.ResolveGrant(j.ID, false)
	w.leases = append(w.leases, fsm.LeaseID(j.ID))
	if j.Urgent {
		return
	}
	for _, c := range w.pool.classes {
		if head := c.waiting.first(); head != nil && head.urgent && w.pool.workers[g.Worker].slots >= c.slots && c.slots <= int(j.Need.Slots) {
			t.Errorf("worker %s starts job %d while the urgent job %d waits for anyone", g.Worker, j.ID, head.id)
		}
	}
}

// A build that has overrun its estimate is expected to run as long again as it already has.
func TestExpectedWait(t *testing.T) {
	p := New(Policy{Steal: true}, fixedHistory{fakeHints{"h": {"w"}}, Costs{Cached: 10_000, Uncached: 60_000}})
	p.Resume()
	p.Join(Worker{Name: "w", Slots: 1})
	p.AddLease(Lease{ID: 1, Worker: "w", Job: 1, Slots: 1, Started: 0})
	w := p.workers["w"]
	for _, c := range []struct{ now, want time.Duration }{
		{0, 60 * time.Second}, {45 * time.Second, 15 * time.Second}, {60 * time.Second, 60 * time.Second}, {90 * time.Second, 90 * time.Second},
	} {
		p.Advance(c.now.Milliseconds())
		if got := w.expectedWait(1, 0, p.now); got != c.want.Milliseconds() {
			t.Errorf("after %v the delay is %d ms, want %v", c.now, got, c.want)
		}
	}
	p.Join(Worker{Name: "w", Slots: 2})
	p.AddLease(Lease{ID: 2, Worker: "w", Job: 2, Slots: 1, Started: p.now, Hint: "h", Cached: true})
	if one, both := w.expectedWait(1, 0, p.now), w.expectedWait(2, 0, p.now); one != 10_000 || both != 90_000 {
		t.Errorf("the delay is %d ms for one slot and %d for both", one, both)
	}
	p.RemoveLease(1)
	p.RemoveLease(2)
	if got := w.expectedWait(1, 0, p.now); got != 0 {
		t.Errorf("the delay for an idle worker is %d ms", got)
	}
}

// recordingHistory is a History that records how many workers of a hint were requested at once.
type recordingHistory struct {
	fixedHistory
	maxCount int
}

func (c *recordingHistory) Workers(hint string, maxCount int) []string {
	names := c.fixedHistory.Workers(hint, maxCount)
	c.maxCount = max(c.maxCount, len(names))
	return names
}

// A decision considers only a few of the workers that have a hint, however many there are.
func TestPreferLimitsWorkersConsidered(t *testing.T) {
	hints := fakeHints{}
	for i := range 1000 {
		hints["h"] = append(hints["h"], fmt.Sprint("w", i))
	}
	book := &recordingHistory{fixedHistory: fixedHistory{hints, Costs{Cached: 1000, Uncached: 60_000}}}
	p := New(Policy{Steal: true}, book)
	p.Resume()
	for i := range 1000 {
		p.Join(Worker{Name: fmt.Sprint("w", i), Slots: 1})
	}
	for id := range fsm.JobID(1500) {
		p.Queue(Job{ID: id + 1, Hint: "h", Need: Need{Slots: 1}})
	}
	p.Advance(searchInterval)
	if n := len(p.TakeGrants()); n != 1000 || book.maxCount > maxRecentWorkers {
		t.Errorf("%d of 1000 slots are taken; %d workers were thought of at once, the most is %d", n, book.maxCount, maxRecentWorkers)
	}
}

// busyWorkers is a test pool whose workers are running builds. Cached builds take a second.
type busyWorkers struct {
	*Pool
	hints fakeHints
	last  fsm.JobID
}

func newBusyWorkers(uncached int64) *busyWorkers {
	hints := fakeHints{}
	b := &busyWorkers{Pool: New(Policy{Steal: true}, fixedHistory{hints, Costs{Cached: 1000, Uncached: uncached}}), hints: hints}
	b.Resume()
	return b
}

func (b *busyWorkers) queue(hint, arch string) fsm.JobID {
	b.last++
	b.Queue(Job{ID: b.last, Hint: hint, Need: Need{Slots: 1, Labels: []fsm.Label{{Name: "arch", Value: arch}}}})
	return b.last
}

func (b *busyWorkers) join(name, arch string) {
	b.Join(Worker{Name: name, Slots: 1, Labels: []fsm.Label{{Name: "arch", Value: arch}}})
}

// joinBusy adds a worker that is running a build, and has the cache for a hint equal to its name.
func (b *busyWorkers) joinBusy(name, arch string) {
	b.join(name, arch)
	id := b.queue("", arch)
	b.AddLease(Lease{ID: fsm.LeaseID(id), Job: id, Worker: name, Slots: 1, Cached: true})
	b.ResolveGrant(id, false)
	b.TakeGrants()
	b.hints[name] = []string{name}
}

// Jobs that wait for busy workers of one kind do not hide those that an idle worker of
// another kind could take.
func TestStealSkipsOtherClasses(t *testing.T) {
	b := newBusyWorkers(10_000)
	for i := range 100 {
		b.joinBusy(fmt.Sprint("arm", i), "arm64")
	}
	b.joinBusy("amd", "amd64")
	b.join("spare", "arm64") // this idle worker does not steal yet, since waiting for the caches is still worthwhile
	b.join("idle", "amd64")
	for i := range 200 {
		b.queue(fmt.Sprint("arm", i%100), "arm64")
	}
	prize := b.queue("amd", "amd64")
	b.Leave("spare")
	if _, jobs := b.Workload("amd"); jobs != 1 || len(b.TakeGrants()) > 0 {
		t.Fatal("the job is not reserved for the worker with its cache")
	}
	b.Advance(60_000) // the builds overrun their estimates
	if grants := b.TakeGrants(); len(grants) != 1 || grants[0] != (Grant{Job: prize, Worker: "idle"}) {
		t.Errorf("grants: %v", grants)
	}
}

// A job worth stealing is found, however many other jobs of its class are not.
func TestStealFindsEveryCandidate(t *testing.T) {
	b := newBusyWorkers(10_000_000)
	b.joinBusy("a", "amd64")
	b.hints["b"] = []string{"a"}
	b.join("idle", "amd64")
	prize := b.queue("b", "amd64")
	for range 640 {
		b.queue("a", "amd64")
	}
	b.hints["b"] = []string{"idle", "a"} // the idle worker now has the cache too
	if _, jobs := b.Workload("a"); jobs != 641 || len(b.TakeGrants()) > 0 {
		t.Fatal("the jobs are not reserved for the worker with their cache")
	}
	for seconds := range int64(641/maxStealCandidates + 1) {
		b.Advance((seconds + 1) * 1000)
	}
	if grants := b.TakeGrants(); len(grants) != 1 || grants[0] != (Grant{Job: prize, Worker: "idle"}) {
		t.Errorf("grants: %v", grants)
	}
}

// While another worker is idle, a job is not stolen by a worker that was lost while running it,
// even if that worker has the cache or has been idle longest.
func TestStealUsesLostWorkerLast(t *testing.T) {
	b := newBusyWorkers(10_000)
	b.joinBusy("a", "amd64")
	b.hints["a"] = []string{"back", "a"}
	b.join("back", "amd64")
	b.join("idle", "amd64")
	need := Need{Slots: 1, Labels: []fsm.Label{{Name: "arch", Value: "amd64"}}}
	b.Queue(Job{ID: 100, Hint: "a", Need: need, Lost: []string{"back"}})
	b.Advance(1000)
	if _, jobs := b.Workload("a"); jobs != 1 || len(b.TakeGrants()) > 0 {
		t.Fatal("the job does not wait for the other worker with its cache")
	}
	b.Advance(60_000) // the build there overruns its estimate
	if grants := b.TakeGrants(); len(grants) != 1 || grants[0].Worker != "idle" {
		t.Errorf("grants: %v", grants)
	}
	b.Queue(Job{ID: 101, Hint: "a", Need: need, Lost: []string{"back"}})
	if grants := b.TakeGrants(); len(grants) != 1 || grants[0].Worker != "back" {
		t.Errorf("grants: %v; nobody else is idle", grants)
	}
	checkIndexes(t, b.Pool)
}

// The order of a worker's classes comes from a map, so it must not decide which job the worker steals.
func TestOverdueClassesAreSearchedInFixedOrder(t *testing.T) {
	newOverdueClass := func(key string) *class {
		c := &class{key: key, slots: 1, reserved: newTree(idleDeadlineLess), idleDeadlines: newTree(idleDeadlineLess)}
		overdue := &job{idleDeadline: 1}
		c.reserved.Set(overdue)
		c.idleDeadlines.Set(overdue)
		return c
	}
	a, b := newOverdueClass("a"), newOverdueClass("b")
	for _, fits := range [][]*class{{a, b}, {b, a}} {
		var search stealSearch
		search.addOverdue(&worker{fits: fits, idleFree: 1}, 2)
		if !slices.Equal(search.classes, []*class{a, b}) {
			t.Errorf("the order of the search changes if the worker's first class is %s", fits[0].key)
		}
	}
}
