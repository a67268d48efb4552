//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode"
)

// faultKind is one way to disturb a cluster.
type faultKind struct {
	name   string
	traits trait
	// begin starts the fault. It returns what ends the fault, or nil if nothing is left to end.
	begin func(f *activeFault) (undo func())
}

type trait int

const (
	silencesWorkers trait = 1 << iota // a worker may stay unheard for longer than its lease, or be deprived of it
	altersMembers
	needsCluster // only at level cluster
	sparesNodes  // the nodes and the links between them work as before
	hitsOneWorker

	ofWorker = needsCluster | sparesNodes | hitsOneWorker
)

var faultKinds = []faultKind{
	{"kill", 0, killNode},
	{"power", 0, cutPower},
	{"stop", 0, stopNode},
	{"crash-at-write", 0, crashAtWrite},
	{"blackout", 0, cutAllPower},
	{"wipe", altersMembers, wipeNode},
	{"freeze", silencesWorkers, freezeNode},

	{"isolate", silencesWorkers, isolateNode},
	{"split", silencesWorkers, splitNetwork},
	{"pair", silencesWorkers, cutPair},
	{"one-way", silencesWorkers, cutOneWay},
	{"deaf", silencesWorkers, dropIncoming},
	{"mute", silencesWorkers, dropOutgoing},
	{"closed-port", silencesWorkers, closePort},
	{"reject", silencesWorkers, rejectTraffic},
	{"large-packets", silencesWorkers, dropLargePackets},
	{"late-calls", silencesWorkers, holdCalls},
	{"forget", silencesWorkers, forgetConnections},
	{"reset", 0, resetConnections},
	{"slow-link", silencesWorkers, slowDownLinks},
	{"lag", silencesWorkers, delayLinks},

	{"stall", 0, stallDisk},
	{"stall-many", 0, stallSeveralDisks},
	{"slow-disk", 0, slowDownDisk},
	{"failing-disk", 0, failDisk},
	{"snapshot", 0, takeSnapshot},
	{"clock", needsCluster, setClockWrong},

	{"transfer", 0, operatorFault(transferTo)},
	{"handover-bad-disk", 0, handOverWithBadDisk},
	{"demote", altersMembers, operatorFault(demote)},
	{"promote", altersMembers, operatorFault(promote)},
	{"remove", altersMembers, operatorFault(remove)},
	{"add", altersMembers, addNode},

	{"worker-kill", ofWorker | silencesWorkers, onWorker(killWorker)},
	{"worker-power", ofWorker | silencesWorkers, onWorker(cutWorkerPower)},
	{"worker-freeze", ofWorker | silencesWorkers, onWorker(freezeWorker)},
	{"worker-isolate", ofWorker | silencesWorkers, onWorker(isolateWorker)},
	{"worker-reset", ofWorker, onWorker(resetWorkerConnections)},
	{"worker-one-node", ofWorker | silencesWorkers, confineWorker},
	{"worker-revoke", ofWorker | silencesWorkers, revokeSomeWorker},
	{"worker-no-git", ofWorker, onWorker(cutWorkerFromGit)},
	{"worker-no-access", ofWorker, onWorker(lockWorkerOut)},
	{"worker-no-upload", ofWorker, onWorker(stallUploads)},
	{"no-git", needsCluster | sparesNodes, stopGitServer},
	{"evict", ofWorker | silencesWorkers, evictJobs},
	{"lease-time", needsCluster | sparesNodes, changeLeaseTime},
	{"cancel", needsCluster | sparesNodes, cancelJob},
	{"cancel-race", needsCluster | sparesNodes, raceCancellations},
	{"block-log", sparesNodes, blockLogs},
}

func findFaultKind(name string) faultKind {
	i := slices.IndexFunc(faultKinds, func(k faultKind) bool { return k.name == name })
	if i < 0 {
		panic("simulation: unknown kind of fault: " + name)
	}
	return faultKinds[i]
}

// activeFault is a fault that has begun.
type activeFault struct {
	w      *world
	kind   faultKind
	target *machine
	worker *worker // nil: it hits no single worker
	dice   *dice
	title  string // for the account

	begun, ended   time.Time // ended is zero while the fault lasts
	undo           func()
	outlastsStorms bool
}

// beginFault begins a fault that lasts until its end is called, or all faults end.
func (w *world) beginFault(kind faultKind, target *machine, d *dice) *activeFault {
	if kind.traits&needsCluster != 0 && !w.isCluster {
		return &activeFault{ended: time.Now()}
	}
	return w.applyFault(&activeFault{kind: kind, target: target, dice: d})
}

// beginWorkerFault is beginFault for a kind that hits one worker, if that is not to be chosen at random.
func (w *world) beginWorkerFault(kind faultKind, k *worker, d *dice) *activeFault {
	return w.applyFault(&activeFault{kind: kind, target: pick(d, w.machines...), worker: k, dice: d})
}

func (w *world) applyFault(f *activeFault) *activeFault {
	f.w = w
	f.title = f.kind.name + " " + f.target.name
	f.begun = time.Now()
	f.undo = f.kind.begin(f)
	if f.undo == nil {
		f.ended = f.begun
	}
	if f.title != "" {
		w.say("%s", f.title)
		w.count("faults")
		w.faults = append(w.faults, f)
	}
	return f
}

// skip marks a fault that is not possible now. It is neither shown nor counted.
func (f *activeFault) skip() (undo func()) {
	f.title = ""
	return nil
}

func (f *activeFault) end() {
	if f.ended.IsZero() {
		f.ended = time.Now()
		f.w.say("  end of %s", f.title)
		f.undo()
	}
}

// endFaults ends all faults but those that outlast storms, and starts all nodes.
func (w *world) endFaults() {
	for _, f := range w.faults {
		if !f.outlastsStorms {
			f.end()
		}
	}
	w.startAll()
}

func killNode(f *activeFault) func() {
	if f.target.proc == nil {
		return f.skip()
	}
	f.target.kill()
	return f.target.restarter()
}

func cutPower(f *activeFault) func() {
	f.target.losePower()
	return f.target.restarter()
}

func cutAllPower(f *activeFault) func() {
	if f.dice.chance(0.7) { // a blackout hides the other faults
		return f.skip()
	}
	f.title = f.kind.name
	for _, m := range f.w.machines {
		m.losePower()
	}
	return func() {
		for _, m := range f.w.machines {
			f.w.after(f.dice.upTo(f.w.beats(4)), m.restarter())
		}
	}
}

func stopNode(f *activeFault) func() {
	p := f.target.proc
	if p == nil {
		return f.skip()
	}
	p.stop()
	lives := f.target.lives
	return func() {
		if f.target.proc == p {
			f.target.kill() // the service manager loses its patience
		}
		if f.target.lives == lives+1 {
			f.target.start()
		}
	}
}

func crashAtWrite(f *activeFault) func() {
	p := f.target.proc
	if p == nil {
		return f.skip()
	}
	p.writesUntilCrash.Store(pick[int32](f.dice, 1, 2, 3, 4))
	lives := f.target.lives
	return func() {
		p.writesUntilCrash.Store(0)
		if f.target.lives == lives+1 {
			f.target.start()
		}
	}
}

func wipeNode(f *activeFault) func() {
	if !f.w.mayWipe(f.target) {
		return f.skip()
	}
	f.target.wipe()
	return f.target.restarter()
}

// mayWipe reports whether most voters have their data without m, in every configuration that a node
// knows or is storing.
func (w *world) mayWipe(m *machine) bool {
	if w.votesAtStake > 0 {
		return false // the next configuration is not known
	}
	hasData := map[raftnode.NodeID]bool{}
	for _, other := range w.machines {
		if other == m {
			continue
		}
		if other.node() == nil {
			return false // its configuration is not known
		}
		hasData[other.node().ID()] = true
	}
	var configurations [][]raftnode.Member
	if w.proposed != nil {
		configurations = append(configurations, w.proposedMembers())
	}
	for _, other := range w.running() {
		configurations = append(configurations, other.node().Members())
	}
	for _, members := range configurations {
		voters, left := 0, 0
		for _, member := range members {
			if member.Voter {
				voters++
			}
			if member.Voter && hasData[member.ID] {
				left++
			}
		}
		if 2*left <= voters {
			return false
		}
	}
	return true
}

func (w *world) proposedMembers() (members []raftnode.Member) {
	for _, s := range w.proposed {
		members = append(members, raftnode.Member{Peer: raftnode.Peer{ID: raftnode.NodeID(s.ID)}, Voter: s.Suffrage == raft.Voter})
	}
	return members
}

func freezeNode(f *activeFault) func() {
	if f.target.proc == nil {
		return f.skip()
	}
	return f.target.proc.freeze()
}

// sides returns the target's host, and those of the other nodes. Half of the time, the others include
// the workers and clients.
func (f *activeFault) sides() (self, others []*host) {
	withOutside := len(f.w.outside) > 0 && f.dice.chance(0.5)
	if withOutside {
		f.title += ", also for workers and clients"
	}
	return []*host{f.target.host}, f.w.hostsExcept(f.target, withOutside)
}

func isolateNode(f *activeFault) func()  { return f.w.net.drop(bothWays(f.sides())) }
func dropOutgoing(f *activeFault) func() { return f.w.net.drop(between(f.sides())) }

func dropIncoming(f *activeFault) func() {
	self, others := f.sides()
	return f.w.net.drop(between(others, self))
}

func splitNetwork(f *activeFault) func() {
	near := []*host{f.target.host}
	var far []*host
	for _, h := range f.w.hostsExcept(f.target, true) {
		if f.dice.chance(0.35) {
			near = append(near, h)
		} else {
			far = append(far, h)
		}
	}
	f.title = fmt.Sprintf("split %s from %s", namesOf(near), namesOf(far))
	return f.w.net.drop(bothWays(near, far))
}

func namesOf(hosts []*host) string {
	var names []string
	for _, h := range hosts {
		names = append(names, h.name)
	}
	return strings.Join(names, ",")
}

// pickPair returns the target and one other host, in a random order.
func (f *activeFault) pickPair() (from, to []*host) {
	from, to = []*host{f.target.host}, []*host{pick(f.dice, f.w.hostsExcept(f.target, f.dice.chance(0.5))...)}
	if f.dice.chance(0.5) {
		from, to = to, from
	}
	f.title = fmt.Sprintf("%s %s to %s", f.kind.name, namesOf(from), namesOf(to))
	return from, to
}

func cutPair(f *activeFault) func()   { return f.w.net.drop(bothWays(f.pickPair())) }
func cutOneWay(f *activeFault) func() { return f.w.net.drop(between(f.pickPair())) }

// closePort drops the packets to a node's port, as a firewall does. The node can still call others.
func closePort(f *activeFault) func() {
	self, others := f.sides()
	isIncoming := between(others, self)
	return f.w.net.drop(func(p packet) bool { return p.server == p.to && isIncoming(p) })
}

// rejectTraffic isolates a node by a firewall that answers with resets. To the others, its process seems dead.
func rejectTraffic(f *activeFault) func() { return f.w.net.reject(bothWays(f.sides())) }

// smallPacket is the largest packet that passes a tunnel with a wrong MTU.
const smallPacket = 1200

func dropLargePackets(f *activeFault) func() {
	isInTunnel := bothWays(f.sides())
	return f.w.net.drop(func(p packet) bool { return p.size > smallPacket && isInTunnel(p) })
}

// holdCalls drops what a node sends on its open connections, as when one of several routes fails. New
// connections work, so the held calls arrive after later ones.
func holdCalls(f *activeFault) func() {
	return f.w.net.drop(f.w.net.onOpenConns(f.target.host))
}

func forgetConnections(f *activeFault) func() {
	f.w.net.forgetConns(f.target.host, pick(f.dice, 0.3, 1), false)
	return nil
}

func resetConnections(f *activeFault) func() {
	f.w.net.forgetConns(f.target.host, pick(f.dice, 0.3, 1), true)
	return nil
}

func slowDownLinks(f *activeFault) func() {
	rate := pick(f.dice, 20<<10, 70<<10, 300<<10)
	f.title += fmt.Sprintf(" to %d KiB/s", rate>>10)
	return f.w.net.addFilter(&filter{matches: bothWays(f.sides()), rate: rate})
}

func delayLinks(f *activeFault) func() {
	lag := f.dice.between(f.w.beats(0.05), f.w.beats(2)).Round(time.Millisecond)
	f.title += fmt.Sprint(" by ", lag)
	return f.w.net.addFilter(&filter{matches: bothWays(f.sides()), lag: lag})
}

func stallDisk(f *activeFault) func() { return f.target.disk.stalled.shut() }
func failDisk(f *activeFault) func()  { return f.target.disk.failWrites() }

func slowDownDisk(f *activeFault) func() {
	extra := f.dice.between(20*time.Millisecond, 3*time.Second).Round(time.Millisecond)
	f.title += fmt.Sprint(" by ", extra)
	return f.target.disk.slowDown(extra)
}

func takeSnapshot(f *activeFault) func() {
	node := f.target.node()
	if node == nil {
		return f.skip()
	}
	life := f.target.proc.life
	go func() { f.w.note("snapshot of %s: %v", f.target.name, node.SnapshotNow(life)) }()
	return nil
}

func addNode(f *activeFault) func() {
	if len(f.w.machines) >= f.w.nodes+2 {
		return f.skip()
	}
	m := f.w.addMachine()
	f.title = "add " + m.name
	m.start()
	return nil
}

// operatorFault returns the begin of a fault in which an operator gives a command, and does not wait.
func operatorFault(op operation) func(*activeFault) func() {
	return func(f *activeFault) func() {
		m := f.target
		call := f.w.level.prepareOperation(op, m, f.dice.chance(0.5))
		if call == nil {
			return f.skip()
		}
		m.mayBeRemoved = m.mayBeRemoved || op == remove
		lives := m.lives
		if op == demote || op == remove {
			f.w.votesAtStake++
		}
		go func() {
			if op == demote || op == remove {
				defer f.w.after(0, func() { f.w.votesAtStake-- })
			}
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			err := call(ctx)
			if err != nil && op == transferTo {
				err = call(ctx) // the operator tries again at once
			}
			f.w.note("%s %s: %v", op, m.name, err)
			if op == remove && err == nil && f.dice.chance(0.7) {
				f.w.after(f.dice.upTo(f.w.beats(10)), func() { f.w.rejoinRemoved(m, lives) })
			}
		}()
		return nil
	}
}

// rejoinRemoved resets a removed node and starts it, unless another fault has come between.
func (w *world) rejoinRemoved(m *machine, lives int) {
	if m.lives == lives && m.proc != nil && w.mayWipe(m) {
		w.say("%s is reset, and joins again", m.name)
		m.wipe()
		m.start()
	}
}
