package fsm

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

// A series is what a map with sorted keys is, and copies do not see each other's changes.
func TestSeriesIsAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	type pairOf struct {
		series series[LeaseID, JobID]
		model  map[LeaseID]JobID
	}
	all := []*pairOf{{model: map[LeaseID]JobID{}}}
	key := func() LeaseID {
		k := LeaseID(random.Uint64N(300))
		switch random.IntN(20) {
		case 0:
			return k | 3<<leaseCounterBits
		case 1:
			return ^k
		}
		return k
	}
	for step := range 30_000 {
		p := all[random.IntN(len(all))]
		switch k := key(); {
		case step%3000 == 2999 && len(all) < 8:
			all = append(all, &pairOf{p.series.copy(), maps.Clone(p.model)})
		case random.IntN(2) == 0:
			p.series.del(k)
			delete(p.model, k)
		default:
			v := JobID(1 + random.Uint64N(9))
			p.series.set(k, v)
			p.model[k] = v
		}
		if step%500 != 0 {
			continue
		}
		for _, p := range all {
			compareSeries(t, &p.series, p.model, key())
		}
	}
	for _, p := range all {
		for k := range p.model {
			p.series.del(k)
		}
		if p.series.root != nil || p.series.len() != 0 {
			t.Error("an empty series keeps nodes")
		}
	}
}

func compareSeries(t *testing.T, s *series[LeaseID, JobID], model map[LeaseID]JobID, from LeaseID) {
	t.Helper()
	keys := slices.Sorted(maps.Keys(model))
	var up, down []LeaseID
	for k, v := range s.all() {
		up = append(up, k)
		if got, ok := s.get(k); !ok || got != v || v != model[k] {
			t.Fatalf("key %d: %d by a scan, %d by itself, want %d", k, v, got, model[k])
		}
	}
	for k := range s.down(from) {
		down = append(down, k)
	}
	slices.Reverse(down)
	below, exact := slices.BinarySearch(keys, from)
	if exact {
		below++
	}
	if !slices.Equal(up, keys) || !slices.Equal(down, keys[:below]) || s.len() != len(keys) {
		t.Fatalf("%d keys, and %d from %d down; want %d and %d", len(up), len(down), from, len(keys), below)
	}
	last := LeaseID(0)
	if len(keys) > 0 {
		last = keys[len(keys)-1]
	}
	if s.last() != last {
		t.Fatalf("the last is %d, want %d", s.last(), last)
	}
	if _, ok := s.get(from); ok != (model[from] != 0) {
		t.Fatalf("key %d: %v", from, ok)
	}
}

// A client's jobs are listed from any one on, the newest first.
func TestClientJobsListNewestFirst(t *testing.T) {
	s := New()
	for id := JobID(1); id <= 200; id += 3 {
		s.addClientJob("ci", id)
	}
	c := s.Clone()
	for id := JobID(1); id <= 100; id += 3 {
		s.dropClientJob("ci", id)
	}
	if got := slices.Collect(s.jobsOf("ci", 110)); !slices.Equal(got, []JobID{109, 106, 103}) {
		t.Errorf("got %v", got)
	}
	if got := slices.Collect(c.jobsOf("ci", 7)); !slices.Equal(got, []JobID{7, 4, 1}) {
		t.Errorf("the copy has %v", got)
	}
	for id := JobID(1); id <= 200; id++ {
		s.dropClientJob("ci", id)
	}
	if s.byClient.len() != 0 || len(slices.Collect(c.jobsOf("ci", 1000))) != 67 {
		t.Error("a client without jobs is still there, or the copy has changed")
	}
}
