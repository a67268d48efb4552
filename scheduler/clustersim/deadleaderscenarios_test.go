//go:build linux

package clustersim

import (
	"maps"
	"slices"
	"testing"
	"time"
)

// atRoundTrip returns settings with the profile wan, and that average round trip between all machines.
func atRoundTrip(cluster settings, roundTrip time.Duration) settings {
	cluster.latency = latencyFor(roundTrip)
	return overWAN(cluster)
}

// The leader is killed, so that its connections end and its port refuses new ones.
func TestScenarioKilledLeaderIsReplacedEarly(t *testing.T) {
	for name, c := range map[string]struct {
		cluster settings
		limit   time.Duration
	}{
		"near":    {overWAN(threeNodes()), 500 * time.Millisecond},
		"distant": {atRoundTrip(fiveNodes(), 100*time.Millisecond), 1700 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			tell(t, c.cluster, func(s *stage) {
				var took []time.Duration
				for range 11 {
					leader, _, _ := s.roles()
					s.propose(leader, 0)
					s.sleep(s.noise.upTo(4 * s.diskLatency))
					down := s.begin("kill", leader)
					s.awaitMessage("leading", s.machines...)
					took = append(took, time.Since(down.begun).Round(time.Millisecond))
					down.end()
					s.awaitAllReady()
				}
				slices.Sort(took)
				s.say("the next leaders had committed after %v", took)
				s.require(took[len(took)/2] < c.limit, "the median is over %v", c.limit)
			})
		})
	}
}

func (s *stage) rejectCallsTo(m *machine) *activeFault {
	return s.disturb("reject new connections to "+m.name, &filter{matches: func(p packet) bool { return p.server == m.host }, rejects: true})
}

// Again and again, a firewall resets the leader's connections and refuses new ones, but the leader lives.
func TestScenarioResetsMoveNoLeader(t *testing.T) {
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 100 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			tell(t, atRoundTrip(threeNodes(), roundTrip), func(s *stage) {
				leader, _, _ := s.roles()
				for range 20 {
					firewall := s.rejectCallsTo(leader)
					s.net.forgetConns(leader.host, 1, true)
					s.requireSameLeader(time.Second)
					firewall.end()
					s.requireSameLeader(3 * time.Second)
				}
			})
		})
	}
}

// A firewall rejects all between the leader and a minority, which takes the leader for dead.
func TestScenarioRejectedMinorityMovesNoLeader(t *testing.T) {
	tell(t, overWAN(fiveNodes()), func(s *stage) {
		leader, a, b := s.roles()
		term := leader.node().Status().Term
		s.rejectBetween(leader, a, b)
		s.requireSameLeader(20 * time.Second)
		for _, m := range s.machines {
			s.require(m.node().Status().Term == term, "%s has begun an election", m.name)
		}
	})
}

// rejectBetween resets the connections between a node and some others, and refuses new ones.
func (s *stage) rejectBetween(m *machine, others ...*machine) {
	s.rejectPackets("reject all between "+m.name+" and "+namesOf(hostsOf(others)), bothWays([]*host{m.host}, hostsOf(others)))
}

func (s *stage) rejectPackets(title string, matches func(packet) bool) {
	kind := faultKind{traits: silencesWorkers, begin: func(f *activeFault) func() {
		f.title = title
		return s.net.reject(matches)
	}}
	s.beginFault(kind, s.machines[0], nil)
}

// The leader falls silent, and ends no session.
func TestScenarioWorkerFollowsElectionAfterSilence(t *testing.T) {
	for _, roundTrip := range []time.Duration{2 * time.Millisecond, 100 * time.Millisecond, 400 * time.Millisecond} {
		t.Run(roundTrip.String(), func(t *testing.T) {
			tell(t, atRoundTrip(wholeCluster(), roundTrip), func(s *stage) {
				for _, fault := range []string{"freeze", "power"} {
					s.sleep(15 * time.Second) // the worker opens its spare connections
					leader, a, b := s.roles()
					s.begin(fault, leader)
					s.requireWorkerToFollow(roundTrip, a, b)
					s.endFaults()
					s.awaitAllReady()
				}
			})
		})
	}
}

// The leader falls silent, and the others can elect only after the worker has given up its session.
func TestScenarioWorkerFollowsLongElection(t *testing.T) {
	const roundTrip = 400 * time.Millisecond
	tell(t, atRoundTrip(wholeCluster(), roundTrip), func(s *stage) {
		for _, fault := range []string{"freeze", "power", "freeze"} {
			s.sleep(15 * time.Second)
			leader, a, b := s.roles()
			s.begin(fault, leader)
			s.after(6*time.Second+s.noise.upTo(8*time.Second), s.cutOff(a).end)
			s.requireWorkerToFollow(roundTrip, a, b)
			s.endFaults()
			s.awaitAllReady()
		}
	})
}

// The worker has lost all its connections, and the leader freezes before the new session's first heartbeat.
func TestScenarioWorkerFollowsElectionJustAfterItsReturn(t *testing.T) {
	tell(t, overWAN(wholeCluster()), func(s *stage) {
		s.sleep(15 * time.Second)
		leader, a, b := s.roles()
		for _, h := range s.outside {
			s.net.forgetConns(h, 1, true)
		}
		s.sleep(500 * time.Millisecond)
		s.begin("freeze", leader)
		s.requireWorkerToFollow(3*s.latency, a, b)
	})
}

// requireWorkerToFollow waits for an election. A second and four round trips later, the worker must have a session.
func (s *stage) requireWorkerToFollow(roundTrip time.Duration, candidates ...*machine) {
	s.awaitMessage("leading", candidates...)
	elected := time.Now()
	worker := &s.level.(*clusterLevel).witness
	s.runUntil(serviceLimit, func() bool { return worker.connected.After(elected) })
	s.say("the worker is back after %v", time.Since(elected))
	s.require(time.Since(elected) < time.Second+4*roundTrip, "the worker is late")
}

// A follower that is cut off from the other nodes keeps standing for election. The worker still reaches it.
func TestScenarioFollowerEndsNoSession(t *testing.T) {
	tell(t, overWAN(wholeCluster()), func(s *stage) {
		_, follower, _ := s.roles()
		begun := time.Now()
		s.rejectBetween(follower, s.machinesExcept(follower)...)
		s.sleep(20 * time.Second)
		s.require(s.level.(*clusterLevel).witness.connected.Before(begun), "the worker has a new session")
	})
}

// The client has a connection to the leader that falls silent, and makes a call just after the election.
func TestScenarioClientFollowsElectionAfterSilence(t *testing.T) {
	tellInEveryRun(t, overWAN(wholeCluster()), func(s *stage) {
		s.requireClientToFollowElection(s.level.(*clusterLevel).admin)
	})
}

// A firewall rejects all between the leader with one worker, and everyone else. The others elect early, while
// the old leader still renews that worker's lease. If its disk hangs too, Raft never makes it step down.
func TestScenarioKeyHoldsBehindRejectingFirewall(t *testing.T) {
	for name, doesDiskHang := range map[string]bool{"sound-disk": false, "hung-disk": true} {
		t.Run(name, func(t *testing.T) {
			tell(t, overWAN(wholeCluster()), func(s *stage) {
				l := s.level.(*clusterLevel)
				leader, a, b := s.roles()
				first := l.submitJob(2*time.Minute, true)
				near := []*host{leader.host, s.awaitStart(first).host}
				far := slices.DeleteFunc(s.hostsExcept(nil, true), func(h *host) bool { return slices.Contains(near, h) })
				second := l.submitJob(time.Second, true)
				s.sleep(time.Second)
				if doesDiskHang {
					s.begin("stall", leader)
					l.proposeProbe(leader.proc, func() {})
				}
				s.rejectPackets("split the network with resets", bothWays(near, far))
				s.awaitMessage("leading", a, b)
				s.cancelJob(first)
				s.awaitJob(second, "finish", hasFinished) // the account of builds reports any overlap
			})
		})
	}
}

// The followers of a frozen leader cannot reach each other until their early election is over, and Raft has made
// both candidates. So their pre-votes cross.
func TestScenarioDistantCandidatesDoNotSplitTheVote(t *testing.T) {
	tell(t, atRoundTrip(threeNodes(), 400*time.Millisecond), func(s *stage) {
		const failovers = 24
		splits := uint64(0)
		for range failovers {
			leader, a, b := s.roles()
			term := slices.Max(slices.Collect(maps.Keys(s.leaders)))
			frozen := s.begin("freeze", leader)
			s.after(s.beats(3), s.cutOff(pick(s.noise, a, b)).end)
			s.awaitMessage("leading", s.machines...)
			splits += slices.Max(slices.Collect(maps.Keys(s.leaders))) - term - 1
			frozen.end()
			s.sleep(5 * time.Second)
			s.awaitAllReady()
		}
		s.say("split votes: %d", splits)
		s.require(splits <= failovers/12, "%d votes were split in %d failovers", splits, failovers)
	})
}
