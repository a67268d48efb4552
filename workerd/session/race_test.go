package session

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

var (
	firstSeed = flag.Uint64("seed", 1, "seed of the first random history")
	histories = flag.Int("histories", 0, "number of random histories; 0: a few")
)

// This test checks, with random sequences of faults, that a worker reconnects as
// docs/design/workerd.md promises. A seed determines the faults, but not the worker's own jitter.
func TestHistoriesKeepThePromise(t *testing.T) {
	t.Parallel()
	count := *histories
	if count == 0 {
		count = testenv.Shrink(t, 100, 8)
	}
	for seed := *firstSeed; seed < *firstSeed+uint64(count); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playHistory(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func pickOne[T any](random *rand.Rand, all ...T) T { return all[random.IntN(len(all))] }

func playHistory(t *testing.T, random *rand.Rand) {
	window := pickOne(random, 0, 10*time.Millisecond, time.Second, 3*time.Second, 10*time.Second)
	nodes, hasBalancer := pickOne(random, 2, 3, 5, 5, 6), random.IntN(2) == 0
	w := newWorld(t, nodes, window)
	own := w.cluster.Capability(t)
	hasBalancer = hasBalancer && nodes < 6
	if hasBalancer {
		own = w.balancerCapability()
	}
	for i := range w.roundTrips {
		w.roundTrips[i] = time.Duration(1+random.IntN(30)) * time.Millisecond
	}
	s := w.newWorker("w", own, true)
	w.runWorker(s)
	w.awaitLink(s, true)
	for range 5 {
		time.Sleep(2*window + 7*time.Second) // Give the worker time to open its spare connections.
		conditions, leader := drawConditions(random, nodes, hasBalancer)
		forgets, election := random.IntN(2) == 0, pickOne(random, 0, 0, time.Second, 12*time.Second)
		t.Logf("window %v, balancer %v, nodes %q, leader %d after %v, connections forgotten: %v",
			window, hasBalancer, conditions, leader, election, forgets)
		link := w.awaitLink(s, true)
		w.change(func() {
			w.leads, w.named = -1, pickOne(random, -1, w.leads)
			for _, c := range w.conns {
				// Always break the current session's connection, so that the worker must reconnect.
				if forgets || c.isBalanced || w.addrs[c.node] == link.Addr {
					c.isDead.Store(true)
				}
			}
			for node, to := range conditions {
				w.setConditionLocked(node, to)
			}
		})
		w.awaitLink(s, false)
		time.Sleep(election)
		w.change(func() { w.leads, w.named = leader, leader })
		begun := time.Now()
		link = w.awaitLink(s, true)
		if took, promised := time.Since(begun), max(3*time.Second, window); took > promised {
			t.Errorf("the worker is back after %v, but was promised %v", took, promised)
		}
		// Expect a direct session only if there was no election. If an election ends just before
		// the worker asks for a relay, a relayed session is legitimate.
		if link.Relay && conditions[leader] == works && election == 0 {
			t.Errorf("%s relays the session, although the leader can be reached", link.Addr)
		}
	}
}

// drawConditions returns a state of the nodes in which at least one address leads to the leader.
func drawConditions(random *rand.Rand, nodes int, hasBalancer bool) (conditions []condition, leader int) {
	for {
		conditions, leader = nil, random.IntN(nodes)
		useless := 0 // number of faulty nodes that the load balancer takes for working ones
		for range nodes {
			c := pickOne(random, works, cutOff, killed, frozen, hidden, hidden, hidden, rejected)
			conditions = append(conditions, c)
			if c == cutOff || c == frozen {
				useless++
			}
		}
		canLead := slices.Contains([]condition{works, hidden, rejected}, conditions[leader])
		if canLead && (slices.Contains(conditions, works) || (hasBalancer && useless <= 1)) {
			return conditions, leader
		}
	}
}

// startSettled starts a worker with a build, and gives it time for its spare connections.
func startSettled(w *world) *Session {
	s := w.newWorker("w", w.cluster.Capability(w.t, w.cluster.Nodes[0]), true)
	w.runWorker(s)
	time.Sleep(20 * time.Second)
	return s
}

func TestWorkerAdvisesARefreshOnlyIfNoNodeAnswers(t *testing.T) {
	t.Parallel()
	for last, wantsAdvice := range map[condition]bool{killed: true, cutOff: false} {
		var log strings.Builder
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 3, 0)
			w.conditions = []condition{killed, killed, last}
			s := w.newWorker("w", w.cluster.Capability(t), false)
			s.log = hclog.New(&hclog.LoggerOptions{Output: &log})
			w.runWorker(s)
			time.Sleep(30 * time.Second)
		})
		if strings.Contains(log.String(), "weir cap refresh") != wantsAdvice {
			t.Errorf("with the last node %s, the log is:\n%s", last, &log)
		}
	}
}

func TestFailoverNeedsNoHandshake(t *testing.T) {
	t.Parallel()
	for _, fault := range []condition{killed, frozen} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 3, time.Second)
			s := startSettled(w)
			w.change(func() { w.setConditionLocked(0, fault) })
			w.awaitLink(s, false)
			time.Sleep(2 * time.Second) // the followers still name the old leader
			w.change(func() { w.leads, w.named = 2, 2 })
			w.awaitLink(s, true)
			w.change(func() {
				if conns := slices.DeleteFunc(slices.Clone(w.conns), func(c *worldConn) bool { return c.node == 0 }); len(conns) != 2 {
					t.Errorf("leader %s: the other nodes have accepted %d connections, want only the two spare ones", fault, len(conns))
				}
			})
		})
	}
}

func TestSmallClusterGetsNoSpareConns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 0)
		w.leads, w.named = 1, 1
		startSettled(w)
		for i, want := range [][2]int{{1, 0}, {1, 1}, {0, 0}} {
			if accepted, open := w.cluster.Nodes[i].Conns(); [2]int{accepted, open} != want {
				t.Errorf("node %d has accepted %d connections, and %d are open, want %v", i, accepted, open, want)
			}
		}
	})
}

// A nearby node that knows no leader always answers first. That must not cancel the slow handshake
// with the distant leader.
func TestNearNodeWithoutLeaderDoesNotHideADistantLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, 0)
		w.conditions[1], w.roundTrips[0] = cutOff, 400*time.Millisecond
		s := w.newWorker("w", w.cluster.Capability(t), true)
		begun := time.Now()
		w.runWorker(s)
		w.awaitLink(s, true)
		if took := time.Since(begun); took > 3*time.Second {
			t.Errorf("the worker needed %v", took)
		}
	})
}

func TestNodesThatNameEachOtherAreAskedWithPauses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, 0)
		var hellos atomic.Int64
		for i, n := range w.cluster.Nodes {
			n.OnSession(func(s sessiontest.Stream) error {
				hellos.Add(1)
				return sessiontest.Redirect(w.addrs[1-i])(s)
			})
		}
		startSettled(w)
		if n := hellos.Load(); n < 20 || n > 200 {
			t.Errorf("%d hellos in 20 s", n)
		}
	})
}

// A node that is short of file descriptors keeps refusing handshakes as busy, even after another
// node has become the leader. The worker must move on to the new leader.
func TestWorkerLeavesABusyNodeThatNoLongerLeads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, time.Second)
		w.admissions[1] = rate.NewLimiter(0, 0)
		s := startSettled(w)
		w.change(func() {
			w.setConditionLocked(0, killed)
			w.leads, w.named = 1, 1
		})
		time.Sleep(5 * time.Second)
		w.change(func() { w.leads, w.named = 2, 2 })
		begun := time.Now()
		w.awaitLink(s, true)
		if took := time.Since(begun); took > 3*time.Second {
			t.Errorf("the worker needed %v", took)
		}
	})
}

// Behind a slow proxy, every new connection takes so long that the leader seems unreachable. The
// worker must still end up connected to the leader, instead of switching from relay to relay.
func TestWorkerBehindASlowProxySettlesAtTheLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2, 0)
		s := w.newWorker("w", w.cluster.Capability(t, w.cluster.Nodes[1]), true)
		s.dialer.Proxy = &url.URL{}
		s.dialer.Connect = func(ctx context.Context, addr string) (net.Conn, error) {
			if err := retry.Sleep(ctx, 5*time.Second); err != nil {
				return nil, err
			}
			return w.dial(ctx, addr)
		}
		w.runWorker(s)
		time.Sleep(90 * time.Second)
		settled := w.awaitLink(s, true)
		time.Sleep(time.Minute)
		if isSame := s.Link() == settled; settled.Relay || !isSame {
			t.Errorf("the session is relayed: %v; it has lasted: %v", settled.Relay, isSame)
		}
	})
}

func TestWorkerLeavesABalancerThatItsCapabilityHasLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 0)
		s := w.newWorker("w", w.balancerCapability(), true)
		w.runWorker(s)
		w.awaitLink(s, true)
		w.change(func() { w.nextServed = 0 })
		s.Renew(w.cluster.Capability(t), nil)
		time.Sleep(10 * time.Second)
		if link := w.awaitLink(s, true); link.Addr == balancerAddr {
			t.Error("the session still goes through the load balancer")
		}
	})
}

func TestReloadedAddressIsKept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, time.Second)
		s := startSettled(w)
		s.Renew(w.balancerCapability(), nil)
		time.Sleep(10 * time.Second)
		w.change(func() {
			for node := range w.addrs {
				w.setConditionLocked(node, hidden)
			}
		})
		w.awaitLink(s, false)
		if link := w.awaitLink(s, true); link.Addr != balancerAddr {
			t.Errorf("the session goes through %s", link.Addr)
		}
	})
}

// Each simulated worker stands for 50 workers of a pool of 10,000. The nodes accept 500 handshakes
// a second, with bursts of 200.
func TestLargePoolReturnsSoon(t *testing.T) {
	t.Parallel()
	const workers, window, election = 200, 25 * time.Second, 4 * time.Second
	for _, c := range []struct {
		fault        condition
		withoutSpare int // workers that have no connection to the next leader
		within       time.Duration
	}{
		{killed, 4, election + window/2},
		{frozen, 4, 7*time.Second + window*3/4}, // workers take up to 7 s to notice
		{killed, workers, 2 * window},
	} {
		t.Run(fmt.Sprintf("%s, %d without a spare connection", c.fault, c.withoutSpare), func(t *testing.T) {
			if c.fault == frozen || c.withoutSpare == workers {
				testenv.Slow(t, "takes seconds")
			}
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 3, window)
				var hasFailed atomic.Bool
				var pool []*Session
				for i := range workers {
					s := w.newWorker(fmt.Sprint(i), w.cluster.Capability(t, w.cluster.Nodes[0]), i%10 == 9)
					s.dialer.Connect = func(ctx context.Context, addr string) (net.Conn, error) {
						if i < c.withoutSpare && addr == w.addrs[1] && !hasFailed.Load() {
							return nil, syscall.ECONNREFUSED
						}
						return w.dial(ctx, addr)
					}
					w.runWorker(s)
					pool = append(pool, s)
				}
				time.Sleep(window + 10*time.Second)
				begun := time.Now()
				w.change(func() {
					w.leads, w.handshakes, w.hellos = -1, 0, 0
					w.admissions[1], w.admissions[2] = rate.NewLimiter(10, 4), rate.NewLimiter(10, 4)
					w.setConditionLocked(0, c.fault)
					hasFailed.Store(true)
				})
				time.Sleep(election)
				w.change(func() { w.leads, w.named = 1, 1 })
				var times []time.Duration
				for len(times) < workers && time.Since(begun) < 4*window {
					time.Sleep(100 * time.Millisecond)
					back := slices.DeleteFunc(slices.Clone(pool), func(s *Session) bool { return s.Link() == nil || s.Link().Addr == w.addrs[0] })
					for len(times) < len(back) {
						times = append(times, time.Since(begun))
					}
				}
				if len(times) < workers {
					t.Fatalf("only %d workers are back at the leader", len(times))
				}
				// Allow a few relayed workers. If the election ends just before a worker asks for a
				// relay, the follower relays it to the new leader.
				relayed := slices.DeleteFunc(slices.Clone(pool), func(s *Session) bool { return s.Link() == nil || !s.Link().Relay })
				if len(relayed) > workers/20 {
					t.Errorf("%d workers are relayed, although they can reach the leader", len(relayed))
				}
				w.change(func() {
					t.Logf("half are back after %v, 95 %% after %v, all after %v: %d hellos, %d handshakes, %d refused",
						times[workers/2], times[workers*95/100], times[workers-1], w.hellos, w.handshakes, w.refusals)
					if times[workers-1] > c.within || w.handshakes > c.withoutSpare+workers/10 || w.refusals > 2*c.withoutSpare {
						t.Errorf("want all within %v, with about one handshake and at most two refusals for each missing connection", c.within)
					}
				})
			})
		})
	}
}

// Overloaded nodes answer slowly. An idle worker must not add to their load by dialling all of them.
func TestIdleWorkerWaitsForSlowNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 0)
		for i := range w.roundTrips {
			w.roundTrips[i] = 600 * time.Millisecond
		}
		s := w.newWorker("w", w.cluster.Capability(t, w.cluster.Nodes[1]), false)
		w.runWorker(s)
		link := w.awaitLink(s, true)
		w.change(func() {
			if link.Relay || w.handshakes > 3 {
				t.Errorf("after %d handshakes, the session is relayed: %v", w.handshakes, link.Relay)
			}
		})
	})
}

// In a very large pool, an idle worker sends its first hello without a probe. If that hello meets a
// dead spare connection, the worker must not keep sending its hellos there.
func TestIdleWorkerOfAVeryLargePoolLeavesDeadSpareConns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const window = 25 * time.Second
		w := newWorld(t, 3, window)
		s := w.newWorker("w", w.cluster.Capability(t, w.cluster.Nodes[0]), false)
		w.runWorker(s)
		time.Sleep(2 * window)
		w.change(func() {
			for _, c := range w.conns {
				c.isDead.Store(true)
			}
		})
		w.awaitLink(s, false)
		begun := time.Now()
		w.awaitLink(s, true)
		if took := time.Since(begun); took > 3*window {
			t.Errorf("the worker needed %v", took)
		}
	})
}

// A busy node makes the worker wait before its next dial. The following address must not lose its
// turn meanwhile, or the worker would skip the leader in every round.
func TestBusyFollowerDoesNotHideTheLeader(t *testing.T) {
	t.Parallel()
	for _, third := range []condition{killed, cutOff} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 3, 0)
			w.conditions[0], w.admissions[1], w.leads, w.named = third, rate.NewLimiter(0, 0), 2, 2
			s := w.newWorker("w", w.cluster.Capability(t), false)
			s.route = routeOf(w.addrs...)
			s.spread.busyDelay = maxBusyDelay // The wait is then rarely shorter than the pause between attempts.
			w.runWorker(s)
			w.awaitLink(s, true)
			w.change(func() {
				if w.refusals != 1 {
					t.Errorf("third node %s: the worker has dialled the busy follower %d times, want once", third, w.refusals)
				}
			})
		})
	}
}

func TestBalancerStaysFirstWhileTheWorkerMayNotDial(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 0)
		s := w.newWorker("w", w.balancerCapability(), true)
		s.route.addAddresses(w.addrs)
		s.handleSessionEnd(dialTarget{addr: balancerAddr}, &endedError{errSilent}, time.Now())
		s.spread.turn = time.Now().Add(time.Second)
		w.runWorker(s)
		if link := w.awaitLink(s, true); link.Addr != balancerAddr {
			t.Errorf("the worker has tried %s before the load balancer", link.Addr)
		}
	})
}

func TestLogsGetPastAFrozenNodeBehindABalancer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3, 0)
		w.conditions = []condition{hidden, frozen, hidden}
		s := w.newWorker("w", w.balancerCapability(), true)
		w.runWorker(s)
		link := w.awaitLink(s, true)
		w.change(func() { w.nextServed = 1 })
		begun := time.Now()
		_, _, err := link.Dial(t.Context())
		if took := time.Since(begun); err != nil || took > 2*time.Second {
			t.Errorf("the dial has ended after %v with the error %v", took, err)
		}
	})
}
