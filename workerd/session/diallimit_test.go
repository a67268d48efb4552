package session

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// startLimitedPool starts idle workers that know only one node, and share a limit of four dials.
func startLimitedPool(w *world, workers, knownNode int) []*Session {
	limit := NewDialLimit(4)
	var pool []*Session
	for i := range workers {
		s := w.newWorker(fmt.Sprint(i), w.cluster.Capability(w.t, w.cluster.Nodes[knownNode]), false)
		s.cfg.Dials = limit
		w.runWorker(s)
		pool = append(pool, s)
	}
	return pool
}

// The wait for a place is longer here than the time after which an address counts as silent.
func TestWaitingToDialIsNotSilence(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "takes seconds")
	synctest.Test(t, func(t *testing.T) {
		const workers = 60
		w := newWorld(t, 2, 0)
		w.roundTrips[0], w.roundTrips[1] = 40*time.Millisecond, 40*time.Millisecond
		begun := time.Now()
		for _, s := range startLimitedPool(w, workers, 1) {
			if w.awaitLink(s, true).Relay {
				t.Errorf("worker %s is relayed, although it can reach the leader", s.cfg.Name)
			}
		}
		took := time.Since(begun)
		w.change(func() {
			if took > 6*time.Second || w.handshakes != 2*workers {
				t.Errorf("%d workers needed %v and %d handshakes, want at most 6s and two handshakes each", workers, took, w.handshakes)
			}
		})
	})
}

// Each dial to a frozen node keeps its place for five seconds.
func TestWorkersDoNotWaitInLineForAFrozenLeader(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "takes seconds")
	synctest.Test(t, func(t *testing.T) {
		const workers, election = 30, 10 * time.Second
		w := newWorld(t, 3, 4*time.Second)
		pool := startLimitedPool(w, workers, 0)
		time.Sleep(time.Minute) // Give the workers time to open their spare connections.
		w.change(func() {
			w.setConditionLocked(0, frozen)
			w.hellos = 0
		})
		time.Sleep(7*time.Second + election) // The followers still name the frozen node.
		w.change(func() {
			w.leads, w.named = 1, 1
			if w.hellos > 30*workers {
				t.Errorf("%d workers have sent %d hellos during the election", workers, w.hellos)
			}
		})
		begun := time.Now()
		for _, s := range pool {
			w.awaitLink(s, true)
		}
		if took := time.Since(begun); took > 10*time.Second {
			t.Errorf("the workers needed %v after the election", took)
		}
	})
}
