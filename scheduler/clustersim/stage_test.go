//go:build linux

package clustersim

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode"
)

// stage is the world of a scenario. It has no load until the scenario starts one, and ends with settle.
type stage struct{ *world }

// threeNodes returns the settings of most scenarios. Nodes take snapshots only when they are told to.
func threeNodes() settings {
	return settings{
		nodes: 3, profile: raftnode.Default, store: raftnode.DefaultLogStore, snapshotEntries: 100_000, trailingLogs: 2,
		latency: time.Millisecond, retransmit: time.Nanosecond, diskLatency: 2 * time.Millisecond, loadPause: 500 * time.Millisecond,
		snapshotBytes: 20 << 10, stableAfter: 10 * time.Second, maxQueued: 1000,
	}
}

// tell runs a scenario, which must keep all promises. Quick runs skip it.
func tell(t *testing.T, s settings, scenario func(*stage)) {
	testenv.Slow(t, "simulates a cluster in a process of its own")
	tellInEveryRun(t, s, scenario)
}

// tellInEveryRun is like tell, for the few scenarios that quick runs have too.
func tellInEveryRun(t *testing.T, s settings, scenario func(*stage)) {
	if result := runScenario(t, s, scenario); !result.hasPassed {
		t.Fatal("the scenario fails:\n" + result.describeFailure())
	}
}

func runScenario(t *testing.T, s settings, scenario func(*stage)) childResult {
	return runInChild(t, *firstSeed, func(seed uint64, dir string) {
		w := newWorld(s, seed, dir)
		w.isIdle = true
		w.startCluster()
		w.sleep(2 * time.Second)
		scenario(&stage{w})
		w.settle()
		w.finish()
	})
}

// roles returns the leader and the first two followers.
func (s *stage) roles() (leader, a, b *machine) {
	leader = s.requireCommit()
	followers := slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return m == leader })
	s.say("%s leads", leader.name)
	s.sleep(2 * time.Second) // all nodes get that commit, and finish their writes
	return leader, followers[0], followers[1]
}

// begin begins a fault of the given kind.
func (s *stage) begin(kind string, m *machine) *activeFault {
	return s.beginFault(findFaultKind(kind), m, s.noise.fork())
}

// disturb applies a filter as a fault.
func (s *stage) disturb(title string, f *filter) *activeFault {
	kind := faultKind{traits: silencesWorkers, begin: func(fault *activeFault) func() {
		fault.title = title
		return s.net.addFilter(f)
	}}
	return s.beginFault(kind, s.machines[0], nil)
}

// cutOff drops all packets between some machines and the other nodes.
func (s *stage) cutOff(group ...*machine) *activeFault {
	near := hostsOf(group)
	far := slices.DeleteFunc(s.hostsExcept(nil, false), func(h *host) bool { return slices.Contains(near, h) })
	return s.disturb("cut off "+namesOf(near), &filter{matches: bothWays(near, far), drops: true})
}

// holdOpenConns holds back what one node sends to another on their open connections. New connections
// work, so the held calls arrive after later ones.
func (s *stage) holdOpenConns(from, to *machine) *activeFault {
	isOpen := s.net.onOpenConns(from.host)
	isHeld := func(p packet) bool { return p.to == to.host && isOpen(p) }
	return s.disturb("hold the calls from "+from.name+" to "+to.name, &filter{matches: isHeld, drops: true})
}

func (s *stage) slowDownLink(from, to *machine, bytesPerSecond int) {
	s.disturb("slow link from "+from.name+" to "+to.name, &filter{matches: between([]*host{from.host}, []*host{to.host}), rate: bytesPerSecond})
}

// dropLargeCommands drops the packets with large commands, but no handshakes or heartbeats.
func (s *stage) dropLargeCommands(from *machine, to ...*machine) {
	const largestHandshake = 3000
	isOnLink := between([]*host{from.host}, hostsOf(to))
	isLarge := func(p packet) bool { return p.size > largestHandshake && isOnLink(p) }
	s.disturb("drop large packets from "+from.name+" to "+namesOf(hostsOf(to)), &filter{matches: isLarge, drops: true})
}

func hostsOf(machines []*machine) (hosts []*host) {
	for _, m := range machines {
		hosts = append(hosts, m.host)
	}
	return hosts
}

// require ends the scenario unless a condition holds.
func (s *stage) require(condition bool, format string, args ...any) {
	if !condition {
		s.abort("scenario", format, args...)
	}
}

// requireCommit waits for a commit, and returns the leader.
func (s *stage) requireCommit() *machine {
	s.await("no-commit", serviceLimit, func() string {
		if s.commits() && s.leader() != nil {
			return ""
		}
		return "no leader commits"
	})
	return s.leader()
}

// requireService waits until all machines but the broken ones serve.
func (s *stage) requireService(broken ...*machine) {
	s.require(s.awaitService(s.machinesExcept(broken...)), "the sound nodes cannot elect a leader")
}

// requireSameLeader lets some time pass, in which no election may be won.
func (s *stage) requireSameLeader(during time.Duration) {
	terms := len(s.leaders)
	s.sleep(during)
	s.require(len(s.leaders) == terms, "%d elections were won", len(s.leaders)-terms)
}

func (s *stage) commitSeveral(count int) {
	for range count {
		s.requireCommit()
	}
}

// propose proposes a command at level raft, without waiting for it.
func (s *stage) propose(m *machine, size int) {
	s.level.(*raftLevel).proposeCommand(m.proc, size, func() {})
}

// awaitMessage returns at the moment when one of the machines logs a message.
func (s *stage) awaitMessage(wanted string, among ...*machine) (found *machine) {
	s.onMessage = func(m *machine, message string) {
		if message == wanted && slices.Contains(among, m) {
			found = m
		}
	}
	s.runUntil(time.Minute, func() bool { return found != nil })
	s.require(found != nil, "no node logs %q; %s", wanted, s.describeNodes())
	s.say("%s logs %q", found.name, wanted)
	return found
}

// call lets the cluster run during a call of a node's method.
func (s *stage) call(title string, do func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	s.runBeside(func() { err = do(ctx) })
	s.say("%s: %v", title, err)
	return err
}

// operate gives an operator's command, and waits for its answer.
func (s *stage) operate(op operation, m *machine) error {
	call := s.level.prepareOperation(op, m, s.noise.chance(0.5))
	s.require(call != nil, "no leader knows %s", m.name)
	m.mayBeRemoved = m.mayBeRemoved || op == remove
	return s.call(string(op)+" "+m.name, call)
}

func (s *stage) mustOperate(op operation, m *machine) {
	s.require(s.operate(op, m) == nil, "%s %s has failed", op, m.name)
}

// makeLeader transfers leadership until a machine leads.
func (s *stage) makeLeader(m *machine) {
	s.await("scenario", time.Minute, func() string {
		if s.requireCommit() == m {
			return ""
		}
		_ = s.operate(transferTo, m) // it may still lag behind
		return m.name + " does not become the leader"
	})
}

func (s *stage) takeSnapshot(m *machine) {
	s.require(s.call("snapshot "+m.name, m.node().SnapshotNow) == nil, "%s cannot take a snapshot", m.name)
}

// leaveBehind kills a follower, and starts it again once it needs the leader's snapshot. The leader has
// two more entries after that snapshot. It returns when the leader has just sent the snapshot.
func (s *stage) leaveBehind(leader, follower *machine) {
	down := s.begin("kill", follower)
	s.commitSeveral(6)
	s.takeSnapshot(leader)
	s.commitSeveral(2)
	s.sleep(4 * time.Second) // until the leader has given up on the appends that it had prepared
	down.end()
	s.awaitSnapshotUnderWay(leader, follower)
}

func (s *stage) awaitSnapshotUnderWay(leader, follower *machine) {
	s.awaitMessage(sendsSnapshot, leader)
	for begun := time.Now(); !s.isSnapshotUnderWay(follower); s.sleep(s.latency / 4) {
		s.require(time.Since(begun) < time.Minute, "%s gets no snapshot", follower.name)
	}
}

func (s *stage) isSnapshotUnderWay(to *machine) bool {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	return slices.ContainsFunc(s.net.endsLocked(to.host), func(c *conn) bool { return c.unread >= min(s.snapshotBytes, window/2) })
}

func (s *stage) endFaultsExcept(kept *activeFault) {
	for _, f := range s.faults {
		if f != kept {
			f.end()
		}
	}
}

func (s *stage) machinesExcept(some ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return slices.Contains(some, m) })
}

// addFourthVoter adds a node to three, and waits until it votes.
func (s *stage) addFourthVoter() *machine {
	m := s.addMachine()
	m.start()
	s.await("scenario", time.Minute, func() string {
		if leader := s.leader(); leader == nil || leader.node().Status().Voters < 4 {
			return m.name + " has no vote"
		}
		return ""
	})
	s.sleep(2 * time.Second) // all running nodes hear of it
	return m
}

func overWAN(cluster settings) settings {
	cluster.profile = raftnode.WAN
	return cluster
}
