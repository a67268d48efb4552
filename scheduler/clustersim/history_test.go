//go:build linux

package clustersim

import (
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/raftnode"
)

// history is a few storms of overlapping faults. After each storm only a minority stays broken, and
// the others must serve. At last all faults end. A calm may come before the storms, and a disaster after them.
type history struct {
	*stage
	dice *dice

	kinds   []faultKind
	gap     time.Duration // average time between two faults
	longest time.Duration // of a fault
	reflex  float64       // chance that a delicate moment draws a fault

	isStorm    bool
	lastReflex time.Time
	lastMoment string
}

const stormsPerHistory = 4

// delicateMoment is a log message after which a fault is likely to do harm.
type delicateMoment struct {
	name   string   // in the summary
	faults []string // the kinds that are most likely to
}

var delicateMoments = map[string]delicateMoment{
	sendsSnapshot:             {"snapshots-sent", []string{"late-calls", "late-calls", "mute", "lag"}},
	receivesSnapshot:          {"snapshots-received", []string{"crash-at-write", "snapshot", "stall"}},
	candidateReceivesSnapshot: {"snapshots-to-candidates", []string{"stall"}},
	installedSnapshot:         {"snapshots-installed", []string{"transfer", "kill"}},
	changesMembers:            {"member-changes", []string{"stall", "stall", "failing-disk", "isolate"}},
	winsPreVote:               {"campaigns", []string{"crash-at-write", "slow-disk", "stall", "late-calls"}},
	winsElection:              {"elections", []string{"stall", "slow-disk", "isolate", "large-packets"}},
	truncatesLog:              {"truncations", []string{"crash-at-write"}},
}

func playRandomHistory(seed uint64, dir string) {
	d := newDice(seed)
	h := &history{stage: &stage{newWorld(chooseSettings(seed%2 == 0, d), seed, dir)}, dice: d}
	h.mayBeLate = *maxLate > 0
	h.kinds = h.chooseFaultKinds()
	h.mayAlterMembers = h.hasKindThat(altersMembers)
	h.gap = h.beats(pick(d, 1.0, 2, 4))
	h.longest = h.beats(pick(d, 10.0, 30, 60))
	h.reflex = pick(d, 0, 0.3, 0.6)
	h.startCluster()
	if d.chance(0.3) || h.isDistant() {
		h.runCalm(d.fork())
	}
	lastAct := h.chooseLastAct(d.fork())
	if h.isCluster && h.hasKindThat(silencesWorkers) {
		h.runWorkerTrouble(chooseWorkerTrouble(d), d.fork())
		pick(d, h.beginWorkerOutage, h.interruptDeployment, h.deposeLeaderOfWorker, h.takeDeploymentFromWorker)(d.fork())
	}
	if !h.isCluster && h.noise.chance(0.3) {
		h.outlastStoreDeadline(h.noise.fork())
	}
	h.onMessage = h.reactToMessage
	for range stormsPerHistory {
		h.runStorm(d.fork())
		h.breakMinority(d.fork())
	}
	h.settle()
	if lastAct != nil {
		h.runLastAct(lastAct)
	}
	h.finish()
}

// chooseLastAct returns what happens to a whole cluster once it has settled, or nil at level raft.
func (h *history) chooseLastAct(d *dice) func() {
	switch share := d.fraction(); {
	case !h.isCluster:
		return nil
	case share < 0.2:
		return h.prepareRestore(d)
	case share < 0.4:
		return func() { h.loseMajorityAndRecover(d) }
	}
	return func() { h.checkCachesSteerAfterFailover(d) }
}

func (h *history) runLastAct(act func()) {
	h.say("the last act begins")
	h.awaitAllReady()
	act()
	h.awaitAllReady()
	if err := h.copyState().Check(); err != nil {
		h.report("state-unsound", "%v", err)
	}
	h.level.(*clusterLevel).awaitEqualStates()
}

// chooseLatency covers the profile's whole range of round trips, and often its upper half.
func chooseLatency(s settings, d *dice) time.Duration {
	longest := max(s.beats(0.025), latencyFor(time.Duration(timelimit.ForHeartbeat(s.profile.Heartbeat))))
	return pick(d, d.between(100*time.Microsecond, longest), d.between(100*time.Microsecond, longest), d.between(longest/2, longest), longest)
}

// isDistant reports whether a few round trips take about as long as the time limits allow for disk and CPU.
func (s settings) isDistant() bool { return s.latency >= latencyFor(200*time.Millisecond) }

// latencyFor returns the latency for an average round trip. The network adds a quarter, on average.
func latencyFor(roundTrip time.Duration) time.Duration { return roundTrip * 2 / 5 }

func chooseSettings(isCluster bool, d *dice) settings {
	s := settings{isCluster: isCluster}
	s.nodes = pick(d, 3, 3, 3, 5)
	s.profile = pick(d, raftnode.Default, raftnode.Default, raftnode.WAN, raftnode.Local)
	s.store = pick(d, raftnode.DefaultLogStore, raftnode.DefaultLogStore, raftnode.WAL)
	s.snapshotEntries = pick[uint64](d, 8, 8, 16, 100)
	s.trailingLogs = pick[uint64](d, 2, 2, 8, 30, 10_240)
	s.latency = chooseLatency(s, d)
	s.diskLatency = d.between(200*time.Microsecond, s.beats(0.025))
	if isCluster {
		s.loadPause = s.beats(pick(d, 1.0, 2, 3))
		s.snapshotEntries = max(s.snapshotEntries, 16) // a server accepts no fewer
		s.hasZones = d.chance(0.4)
		s.stableAfter = pick(d, 2*time.Second, 10*time.Second)
		s.maxQueued = pick(d, 2, 1000, 1000)
		s.fileShare = pick(d, 0.1, 0.2, 0.5)
		s.storageLimit = pick[int64](d, 0, 0, 70<<10)
		s.sweepEvery = pick(d, 0, s.beats(8))
		return s
	}
	s.loadPause = s.beats(pick(d, 0.25, 0.5, 1))
	s.snapshotBytes = pick(d, 0, 20<<10, 20<<10, 300<<10)
	s.snapshotTakes = s.beats(pick(d, 0, 0, 0.5, 4))
	s.largeShare = pick(d, 0, 0, 0.03)
	s.timerDrift = pick(d, 0, 0, 0.2)
	return s
}

// chooseFaultKinds leaves most kinds out of most histories, so that the others meet more often.
func (h *history) chooseFaultKinds() (chosen []faultKind) {
	if *onlyFaults != "" {
		for name := range strings.SplitSeq(*onlyFaults, ",") {
			chosen = append(chosen, findFaultKind(name))
		}
		return chosen
	}
	var excluded trait
	if !h.isCluster {
		excluded |= needsCluster
	} else if h.dice.chance(0.25) {
		excluded |= silencesWorkers // then no build may run twice
	}
	favoursMembers := h.dice.chance(0.3)
	share := pick(h.dice, 0.15, 0.3, 0.6)
	for len(chosen) < 3 {
		chosen = nil
		for _, kind := range faultKinds {
			isFavoured := favoursMembers && kind.traits&altersMembers != 0
			if kind.traits&excluded == 0 && (h.dice.chance(share) || isFavoured) {
				chosen = append(chosen, kind)
			}
		}
	}
	return chosen
}

func (h *history) hasKindThat(t trait) bool {
	return slices.ContainsFunc(h.kinds, func(k faultKind) bool { return k.traits&t != 0 })
}

// runStorm injects faults for a while. Most storms end just at a delicate moment.
func (h *history) runStorm(d *dice) {
	h.say("a storm begins")
	h.isStorm = true
	defer func() { h.isStorm = false }()
	length := h.beats(8) + d.upTo(h.beats(16))
	earliestEnd := time.Now().Add(length)
	latestEnd := earliestEnd.Add(h.beats(16))
	finalMoment := pick(d, "", sendsSnapshot, receivesSnapshot, receivesSnapshot, changesMembers, changesMembers, winsPreVote, winsElection)
	if own := d.fork(); own.chance(0.6) { // one node misses most of the storm, and returns near its end
		h.after(length, h.beginFault(h.pickAllowedKind(own, "kill", "isolate", "isolate"), h.pickVictim(own), own).end)
	}
	isOver := func() bool {
		moment := h.lastMoment
		h.lastMoment = ""
		return moment == candidateReceivesSnapshot || (time.Now().After(earliestEnd) && moment == finalMoment)
	}
	for time.Now().Before(latestEnd) {
		own := d.fork()
		h.injectFault(pick(own, h.kinds...), h.pickVictim(own), own)
		if h.runUntil(d.upTo(2*h.gap), isOver) {
			h.sleep(pick(own, 0, own.upTo(2*h.latency), own.upTo(4*h.diskLatency)))
			return
		}
	}
}

func (h *history) pickVictim(d *dice) *machine {
	victim, prefersLeader := pick(d, h.machines...), d.chance(0.3)
	if leader := h.leader(); leader != nil && prefersLeader {
		return leader
	}
	return victim
}

// pickAllowedKind picks one of the named kinds, or one of those that the flag -faults allows.
func (h *history) pickAllowedKind(d *dice, names ...string) faultKind {
	if *onlyFaults != "" {
		return pick(d, h.kinds...)
	}
	return h.replaceIfSilencing(pick(d, names...))
}

// replaceIfSilencing returns the named kind, unless that could silence workers in a history that never does.
func (h *history) replaceIfSilencing(name string) faultKind {
	kind := findFaultKind(name)
	if kind.traits&silencesWorkers != 0 && !h.hasKindThat(silencesWorkers) {
		return findFaultKind("power")
	}
	return kind
}

// injectFault begins a fault that ends by itself.
func (h *history) injectFault(kind faultKind, target *machine, d *dice) {
	lasts := d.between(h.beats(0.5), h.longest)
	h.after(lasts, h.beginFault(kind, target, d).end)
}

// reactToMessage counts the delicate moments, and follows some of them with a fault.
func (h *history) reactToMessage(m *machine, message string) {
	moment, isDelicate := delicateMoments[message]
	if !isDelicate {
		return
	}
	h.count(moment.name)
	h.lastMoment = message
	d := h.noise.fork()
	if !h.isStorm || !d.chance(h.reflex) || time.Since(h.lastReflex) < h.beats(0.2) {
		return
	}
	h.lastReflex = time.Now()
	kind, target, delay := h.pickAllowedKind(d, moment.faults...), m, time.Duration(0)
	if d.chance(0.4) {
		kind, target, delay = pick(d, h.kinds...), pick(d, m, h.pickVictim(d)), d.between(100*time.Microsecond, h.beats(1))
	}
	h.after(delay, func() {
		if h.isStorm {
			h.injectFault(kind, target, d)
		}
	})
}

// minorityFaults leave the links between all other machines as they are.
var minorityFaults = []string{
	"power", "power", "power", "power", "kill", "stall", "failing-disk", "freeze",
	"isolate", "deaf", "mute", "closed-port", "closed-port", "large-packets", "late-calls", "reject",
	"slow-disk", "slow-link", "lag", "block-log",
}

// breakMinority ends all faults, but at the same moment breaks a minority until the others have served.
func (h *history) breakMinority(d *dice) {
	h.say("the storm ends")
	leader := h.leader()
	h.endFaults()
	sound := slices.Clone(h.machines)
	for range max(1, (len(h.machines)-1)/2) {
		victim := pick(d, sound...)
		if d.chance(0.7) && slices.Contains(sound, leader) {
			victim = leader
		}
		sound = slices.DeleteFunc(sound, func(m *machine) bool { return m == victim })
		kind := h.replaceIfSilencing(pick(d, minorityFaults...))
		h.beginFault(kind, victim, d.fork())
	}
	if h.awaitService(sound) {
		h.count("majorities")
		if l, ok := h.level.(*clusterLevel); ok {
			l.readNewestArtifact(sound)
		}
	}
	h.endFaults()
}
