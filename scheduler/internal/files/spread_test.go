package files

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/zones"
)

const testPieceBytes = 4 << 20

var testStart = time.Unix(1e9, 0)

// layoutOf makes a layout of nodes whose zones are their first letters. Those in voters vote.
func layoutOf(self raftnode.NodeID, nodes, voters []raftnode.NodeID) layout {
	l := layout{self: self, zones: zones.Map{}, far: map[raftnode.NodeID]bool{}}
	for _, id := range nodes {
		l.members = append(l.members, raftnode.Member{Peer: raftnode.Peer{ID: id}, Voter: slices.Contains(voters, id)})
		l.zones[id], l.far[id] = string(id[:1]), id[0] != self[0]
	}
	return l
}

func ids(names ...raftnode.NodeID) []raftnode.NodeID { return names }

var fiveNodes = ids("a1", "a2", "b1", "b2", "c1")

func beginAll(s *spread, now time.Time) (begun []raftnode.NodeID) {
	for {
		t, ok := s.beginNext(now)
		if !ok {
			return begun
		}
		begun = append(begun, t.to.ID)
	}
}

// For any set of voters and any one hanging zone, a piece is acknowledged soon, is stored in two
// zones, and is sent into no zone twice.
func TestSpreadSurvivesAnyZone(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		nodes := slices.Clone(fiveNodes)
		r.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
		voters, self, lost := nodes[:1+r.IntN(5)], nodes[r.IntN(5)], "abc-"[r.IntN(4)]
		l, kind := layoutOf(self, fiveNodes, voters), []pb.BundleKind{artifactsKind, cacheKind}[r.IntN(2)]
		rule := l.ruleFor(&fsm.Bundle{Bundle: &pb.Bundle{Kind: kind}})
		left := slices.DeleteFunc(slices.Clone(nodes), func(id raftnode.NodeID) bool { return id[0] == lost })
		if self[0] == lost || !rule.hasEnoughCopies(left) {
			continue
		}
		now := testStart
		s := newSpread(l, rule, []int64{100, testPieceBytes}[r.IntN(2)], &speeds{}, func(id raftnode.NodeID) time.Time {
			if id[0] == lost {
				return time.Time{}
			}
			return now
		})
		history := fmt.Sprintf("seed %d: %v from %s, voters %v, zone %c hangs", seed, kind, self, voters, lost)
		pushes := map[byte]int{}
		for ; len(s.holders) < len(left); now = now.Add(hedgeCheckInterval) {
			for _, id := range beginAll(s, now) {
				if l.far[id] && id[0] != lost && s.running[id].fetchFrom == nil {
					pushes[id[0]]++
				}
			}
			id := left[r.IntN(len(left))]
			if _, runs := s.running[id]; runs {
				s.endTransfer(id, true, now)
			}
			if s.isDurable(now) && (!rule.hasEnoughCopies(s.holders) || !l.zones.SpansTwo(s.holders)) {
				t.Fatalf("%s: acknowledged on %v", history, s.holders)
			}
			if now.Sub(testStart) > time.Minute {
				t.Fatalf("%s: it has reached only %v", history, s.holders)
			}
		}
		if !s.isDurable(now) || max(pushes['a'], pushes['b'], pushes['c']) > 1 {
			t.Fatalf("%s: durable: %v, pushes into zones: %v", history, s.isDurable(now), pushes)
		}
	}
}

func TestSpreadDoesNotWaitForZonesThatAreAway(t *testing.T) {
	l := layoutOf("a1", fiveNodes, ids("a1", "a2", "b1"))
	s := newSpread(l, l.ruleFor(&fsm.Bundle{Bundle: &pb.Bundle{}}), testPieceBytes, &speeds{}, func(raftnode.NodeID) time.Time { return time.Time{} })
	beginAll(s, testStart)
	s.endTransfer("a1", true, testStart)
	s.endTransfer("a2", true, testStart)
	now := testStart
	for ; !s.isDurable(now) && now.Sub(testStart) < time.Minute; now = now.Add(hedgeCheckInterval) {
		beginAll(s, now)
	}
	if waited := now.Sub(testStart); waited < quietTimeout || waited > 4*quietTimeout {
		t.Errorf("the majority in one zone has waited for %v", waited)
	}
}

func TestSpreadHedgesOnlyIfAnotherNodeIsFaster(t *testing.T) {
	three := ids("a1", "b1", "c1")
	l, pushes, now := layoutOf("c1", three, three), &speeds{}, testStart
	var pieces []*spread
	for range 2 {
		s := newSpread(l, copyRule{}, testPieceBytes, pushes, func(raftnode.NodeID) time.Time { return now })
		beginAll(s, now)
		pieces = append(pieces, s)
	}
	now = now.Add(10 * time.Second)
	if begun := slices.Concat(beginAll(pieces[0], now), beginAll(pieces[1], now)); len(begun) > 0 {
		t.Errorf("while all pushes are slow, more begin: %v", begun)
	}
	pieces[1].endTransfer("b1", true, testStart.Add(time.Second))
	if begun := beginAll(pieces[0], now); !slices.Equal(begun, ids("b1")) {
		t.Errorf("when b1 has proved to be faster, these pushes begin: %v", begun)
	}
}

func TestSourcesPreferTheZoneAndAvoidSlowLinks(t *testing.T) {
	fetches := &speeds{}
	fetches.beginTransfer("c1", testPieceBytes, testStart)
	fetches.endTransfer("c1", testPieceBytes, true, testStart.Add(4*time.Second))
	for _, c := range []struct {
		self    raftnode.NodeID
		holders []raftnode.NodeID
		want    string
	}{
		{"b1", ids("c1", "a1"), "b2[] a1[] c1[] "},
		{"b2", ids("c1", "a1"), "b1[a1 c1] a1[] c1[] "},
		{"b1", ids("a2", "a1", "b2"), "b2[] a2[] a1[] "},
	} {
		got := ""
		for _, src := range layoutOf(c.self, fiveNodes, nil).orderSources(c.holders, fetches, testStart.Add(time.Minute)) {
			got += fmt.Sprintf("%s%v ", src.ID, src.fetchFrom)
		}
		if got != c.want {
			t.Errorf("with the holders %v, %s asks %q, want %q", c.holders, c.self, got, c.want)
		}
	}
}

func TestFetchWaitsForAPushWhileThatMakesProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all arrivals
		p := pieceID{&fsm.Bundle{Bundle: &pb.Bundle{Id: "b"}}, 0}
		push, begun := all.beginPush(p), time.Now()
		go func() {
			for range 60 {
				time.Sleep(time.Second)
				push.noteProgress()
			}
		}()
		_, err := all.beginFetch(t.Context(), p)
		if waited := time.Since(begun); err != nil || waited < time.Minute || waited > time.Minute+2*arrivalStallTimeout {
			t.Errorf("the fetch begins after %v: %v", waited, err)
		}
		push.end()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := all.beginFetch(ctx, p); err == nil {
			t.Error("a second fetch begins while the first one runs")
		}
	})
}
