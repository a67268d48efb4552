package leader

import (
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

const (
	ttl      = 10 * time.Second
	interval = 100 * time.Millisecond
)

// trackerFixture runs a heartbeat tracker of a pool with a time to live of 10 s, so that a
// heartbeat is due every 2 s.
type trackerFixture struct {
	*heartbeatTracker
	now time.Duration
}

func newTrackerFixture() *trackerFixture {
	w := &trackerFixture{heartbeatTracker: newHeartbeatTracker(0)}
	w.setTTL(ttl)
	return w
}

// addWorker adds a worker with leases. If connected is true, it has a session.
func (w *trackerFixture) addWorker(name string, leases int, connected bool) *workerState {
	grace := ttl + time.Second
	if connected {
		grace = 0
	}
	m := w.getOrAdd(name, w.now, grace)
	for range leases {
		m.leases[fsm.LeaseID(len(w.workers)*100+len(m.leases))] = false
	}
	if connected {
		m.heardThisTerm, m.session = true, &session{}
	}
	return m
}

// runUntil advances time to end in the leader's steps, with heartbeats from the alive workers, and
// returns the reports that called for action.
func (w *trackerFixture) runUntil(end time.Duration, alive ...*workerState) (told []silenceReport, at []time.Duration) {
	for w.now < end {
		w.now += interval
		if w.now%w.heartbeatInterval == 0 {
			for _, m := range alive {
				m.recordHeartbeat(w.now)
			}
		}
		v := w.checkSilence(w.now, interval)
		if len(v.expired) > 0 || v.suspectPartition {
			told, at = append(told, v), append(at, w.now)
			for _, m := range v.expired {
				clear(m.leases) // simulate the expiry of the leases
			}
		}
	}
	return told, at
}

func workerNames(members []*workerState) (all []string) {
	for _, m := range members {
		all = append(all, m.name)
	}
	slices.Sort(all)
	return all
}

func TestSilentWorkerLosesItsLeases(t *testing.T) {
	t.Parallel()
	w := newTrackerFixture()
	a, b := w.addWorker("a", 2, true), w.addWorker("b", 8, true)
	w.runUntil(4*time.Second, a, b)
	w.runUntil(9100*time.Millisecond, b)
	if v := w.checkSilence(w.now, interval); !slices.Equal(workerNames(v.silent), []string{"a"}) || len(v.pastTTL) != 0 {
		t.Errorf("5.1 s after its last heartbeat: silent %v, mute %v", workerNames(v.silent), workerNames(v.pastTTL))
	}
	told, at := w.runUntil(30*time.Second, b)
	if len(told) != 1 || !slices.Equal(workerNames(told[0].expired), []string{"a"}) || told[0].suspectPartition {
		t.Fatalf("verdicts: %+v", told)
	}
	if at[0] != 14*time.Second {
		t.Errorf("the leases of a worker heard at 4 s are over at %v", at[0])
	}
}

func TestHeartbeatsKeepLeases(t *testing.T) {
	t.Parallel()
	w := newTrackerFixture()
	a, b := w.addWorker("a", 5, true), w.addWorker("b", 5, true)
	if told, _ := w.runUntil(5*time.Minute, a, b); len(told) != 0 {
		t.Errorf("verdicts: %+v", told)
	}
}

// After an election, leases last for the TTL plus an election, even if their workers have not
// reconnected.
func TestGraceAfterElection(t *testing.T) {
	t.Parallel()
	w := newTrackerFixture()
	w.addWorker("a", 1, false)
	back := w.addWorker("b", 9, false)
	told, at := w.runUntil(60*time.Second, back)
	if len(told) != 1 || at[0] != ttl+time.Second || !slices.Equal(workerNames(told[0].expired), []string{"a"}) {
		t.Errorf("verdicts: %+v at %v", told, at)
	}
}

// If at least three leases, and more than a third of all, would expire, they are extended once.
func TestSuspicion(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name         string
		silent, live int // number of leases on the silent workers, and on one live worker
		suspect      bool
	}{
		{"two of two", 2, 0, false},
		{"three of three", 3, 0, true},
		{"three of nine", 3, 6, false},
		{"four of nine", 4, 5, true},
		{"one of a hundred", 1, 99, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := newTrackerFixture()
			live := w.addWorker("live", tt.live, true)
			for i := range tt.silent {
				w.addWorker(string(rune('a'+i)), 1, true)
			}
			told, at := w.runUntil(60*time.Second, live)
			var want []time.Duration
			if tt.suspect {
				want = []time.Duration{ttl, 2 * ttl}
			} else {
				want = []time.Duration{ttl}
			}
			if !slices.Equal(at, want) {
				t.Fatalf("verdicts at %v, want %v", at, want)
			}
			if tt.suspect && (!told[0].suspectPartition || len(told[0].expired) != 0 || told[0].census.silentLeases != tt.silent || !told[0].census.callsForTransfer()) {
				t.Errorf("first verdict: %+v", told[0])
			}
			if last := told[len(told)-1]; len(last.expired) != tt.silent || last.suspectPartition {
				t.Errorf("last verdict: %+v", last)
			}
		})
	}
}

// One silent worker with leases never causes a transfer. It gets an extension only if no other worker is heard.
func TestSuspicionOfOneWorker(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name         string
		otherLeases  int
		isOtherHeard bool
		want         []time.Duration
	}{
		{"beside an idle worker", 0, true, []time.Duration{ttl}},
		{"beside a busy worker", 2, true, []time.Duration{ttl}},
		{"beside a silent idle worker", 0, false, []time.Duration{ttl, 2 * ttl}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w := newTrackerFixture()
			w.addWorker("dead", 4, true)
			w.addWorker("long gone", 0, false)
			other := w.addWorker("other", tt.otherLeases, true)
			var alive []*workerState
			if tt.isOtherHeard {
				alive = append(alive, other)
			}
			told, at := w.runUntil(time.Minute, alive...)
			if !slices.Equal(at, tt.want) || told[0].census.callsForTransfer() {
				t.Errorf("verdicts at %v, want %v: %+v", at, tt.want, told)
			}
		})
	}
}

// Workers that are heard from again keep their leases. If they fall silent again later, that counts
// as a new silence.
func TestSuspicionEndsWhenWorkersAreHeard(t *testing.T) {
	t.Parallel()
	w := newTrackerFixture()
	a, b, c := w.addWorker("a", 1, true), w.addWorker("b", 1, true), w.addWorker("c", 1, true)
	told, _ := w.runUntil(ttl)
	if len(told) != 1 || !told[0].suspectPartition {
		t.Fatalf("verdicts: %+v", told)
	}
	if told, _ := w.runUntil(40*time.Second, a, b, c); len(told) != 0 {
		t.Fatalf("they were heard again, but: %+v", told)
	}
	told, at := w.runUntil(80 * time.Second)
	if want := []time.Duration{50 * time.Second, 60 * time.Second}; !slices.Equal(at, want) || !told[0].suspectPartition {
		t.Errorf("verdicts at %v, want %v: %+v", at, want, told)
	}
}

// The report says if the silent workers never connected to this leader. A leadership transfer would
// not help then.
func TestSuspicionOfWorkersNeverHeard(t *testing.T) {
	t.Parallel()
	w := newTrackerFixture()
	for _, name := range []string{"a", "b", "c"} {
		w.addWorker(name, 1, false)
	}
	told, at := w.runUntil(60 * time.Second)
	if len(told) != 2 || !told[0].suspectPartition || told[0].census.callsForTransfer() {
		t.Errorf("verdicts: %+v at %v", told, at)
	}
}

// Time during which the leader itself was stalled does not count as the workers' silence.
func TestLeaderStallExtendsLeases(t *testing.T) {
	t.Parallel()
	w := newTrackerFixture()
	a := w.addWorker("a", 1, true)
	w.runUntil(4*time.Second, a)
	w.now += time.Minute
	if v := w.checkSilence(w.now, interval); len(v.expired) != 0 {
		t.Errorf("the leader slept for a minute and gave up %v", workerNames(v.expired))
	}
	told, at := w.runUntil(5 * time.Minute)
	if len(told) != 1 || at[0] < 73*time.Second || at[0] > 75*time.Second {
		t.Errorf("verdicts: %+v at %v", told, at)
	}
}

// A lease that is missing from heartbeats expires only if it stays missing.
func TestOrphans(t *testing.T) {
	t.Parallel()
	w := newTrackerFixture()
	a := w.addWorker("a", 2, true)
	var ids []fsm.LeaseID
	for id := range a.leases {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	beat := func() []orphan {
		w.now += w.heartbeatInterval
		a.recordHeartbeat(w.now)
		return w.checkSilence(w.now, w.heartbeatInterval).orphans
	}
	for range 20 { // Each lease is missing from some heartbeats, but never for long.
		a.recordReportedLeases([]uint64{uint64(ids[0])}, w.now)
		beat()
		a.recordReportedLeases([]uint64{uint64(ids[1])}, w.now)
		if found := beat(); len(found) != 0 {
			t.Fatalf("orphans: %v", found)
		}
	}
	begun := w.now
	for {
		a.recordReportedLeases([]uint64{uint64(ids[1])}, w.now)
		if found := beat(); len(found) > 0 {
			if took := w.now - begun; took < 2*ttl-w.heartbeatInterval || found[0].lease != ids[0] || len(found) != 1 {
				t.Errorf("orphans after %v: %v", took, found)
			}
			return
		}
		if w.now > begun+time.Minute {
			t.Fatal("the orphan is not found")
		}
	}
}

// The TTL of a profile or a pool is never so short that an election and a reconnect would use it up.
func TestTimeToLive(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		profile raftnode.Profile
		pool    time.Duration
		want    time.Duration
	}{
		{raftnode.Local, 0, 4 * time.Second},
		{raftnode.Default, 0, 15 * time.Second},
		{raftnode.WAN, 0, 30 * time.Second},
		{raftnode.Default, time.Minute, time.Minute},
		{raftnode.Default, time.Millisecond, 4500 * time.Millisecond},
		{raftnode.WAN, time.Millisecond, 7500 * time.Millisecond},
	} {
		if got := Timings(tt.profile).TTL(&pb.PoolConfig{LeaseTtlMs: tt.pool.Milliseconds()}); got != tt.want {
			t.Errorf("profile %s, pool %v: %v, want %v", tt.profile.Name, tt.pool, got, tt.want)
		}
	}
}

func TestJitterFor(t *testing.T) {
	t.Parallel()
	seen := map[time.Duration]bool{}
	for _, name := range []string{"a", "b", "c", "d", "worker-1", "worker-2"} {
		d := jitterFor(name, time.Second)
		if d < 0 || d >= time.Second || d != jitterFor(name, time.Second) {
			t.Errorf("%s: %v", name, d)
		}
		seen[d] = true
	}
	if len(seen) < 5 {
		t.Errorf("hardly spread: %v", seen)
	}
}

// The time before a pool was created must not count as a stall, which would extend its leases.
func TestLeasesOfANewPoolExpireInTime(t *testing.T) {
	t.Parallel()
	const made, ttl, interval = 24 * time.Hour, 4 * time.Second, 100 * time.Millisecond
	r := newHeartbeatTracker(made)
	r.setTTL(ttl)
	m := r.getOrAdd("w", made, 0)
	r.checkSilence(made+interval, interval)
	if holds := r.leaseDeadline(m) - made; holds != ttl {
		t.Errorf("the leases hold for %v", holds)
	}
}

func TestShorterTTLAllowsForTheFormerHeartbeatInterval(t *testing.T) {
	w := newTrackerFixture()
	m := w.addWorker("w", 1, true)
	w.setTTL(time.Second)
	if got := w.leaseDeadline(m); got != 3*time.Second {
		t.Errorf("the lease lasts until %v", got)
	}
}
