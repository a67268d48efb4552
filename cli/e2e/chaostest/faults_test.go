//go:build linux

package chaostest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// fault is a kind of failure. Its function inject causes the failure, and returns after repairing
// it.
type fault struct {
	name   string
	inject func(injection)
}

var faults = []fault{
	{"kill the leader", func(s injection) { s.killNodes(s.leader) }},
	{"kill a follower", func(s injection) { s.killNodes(s.follower) }},
	{"kill a majority", func(s injection) { s.killNodes(s.leader, s.follower) }},
	{"kill all nodes", func(s injection) { s.killNodes(s.Nodes...) }},
	{"restart a node", func(s injection) { s.stopNode(s.node); s.startNode(s.node) }},
	{"freeze the leader", func(s injection) { s.freezeProcess(s.leader.Process, s.holdFault) }},
	{"freeze a follower", func(s injection) { s.freezeProcess(s.follower.Process, s.holdFault) }},
	{"freeze a worker", func(s injection) { s.freezeProcess(s.workers[s.worker], s.holdFault) }},
	{"kill a worker", injection.killWorker},
	{"put a worker's directory back", injection.rollBackWorker},
	{"cut a worker off", func(s injection) { s.dropPackets(s.worker, both, s.holdFault, nodes...) }},
	{"cut a worker off until its leases expire", injection.loseWorker},
	{"a worker dies before it has read its grants", injection.loseGrants},
	{"kill all nodes for long while a client reads a log", injection.interruptFollower},
	{"the first name server is silent", injection.silenceFirstNameServer},
	{"all name servers fail", injection.failNameServers},
	{"cut a node off", func(s injection) { s.dropPackets(s.node.Name, both, s.holdFault, allHosts...) }},
	{"a node hears no peer", func(s injection) { s.dropPackets(s.node.Name, inbound, s.holdFault, nodes...) }},
	{"no peer hears a node", func(s injection) { s.dropPackets(s.node.Name, outbound, s.holdFault, nodes...) }},
	{"cut the leader from its peers", func(s injection) { s.dropPackets(s.leader.Name, both, s.holdFault, nodes...) }},
	{"cut the leader from one peer", func(s injection) { s.dropPackets(s.leader.Name, both, s.holdFault, s.follower.Name) }},
	{"cut the leader from the workers", func(s injection) { s.dropPackets(s.leader.Name, both, s.holdFault, workers...) }},
	{"cut the leader from the clients", func(s injection) { s.dropPackets(s.leader.Name, both, s.holdFault, "clients") }},
	{"a node loses packets", func(s injection) { s.dropPackets(s.node.Name, lossy, s.holdFault, allHosts...) }},
	{"a node's link flaps", injection.flapLink},
	{"a node's disk is full", injection.fillDisk},
	{"wipe a node", func(s injection) { s.waitUntilNodeMayStop(s.node); s.wipeNode() }},
	{"remove a node and add it again", func(s injection) {
		s.waitUntilNodeMayStop(s.node)
		s.runWeirUntilDone("raft remove --force "+s.node.Name, "shows the members")
		s.wipeNode()
	}},
	{"demote a node", func(s injection) {
		s.runWeirUntilDone("raft demote --force " + s.node.Name)
		s.holdFault()
		s.runWeirUntilDone("raft promote " + s.node.Name)
	}},
	{"transfer leadership", func(s injection) { s.runWeirUntilDone("raft transfer") }},
	{"replace a certificate", injection.replaceCertificate},
	{"save a snapshot", func(s injection) { s.runWeirUntilDone("snapshot save weir.snap") }},
}

// moreFaults lists the faults that short runs skip, because their setup takes too long.
var moreFaults = []fault{
	{"the leader's disk hangs", func(s injection) { s.hangDisk(s.leader, 2*s.length) }},
	{"a follower's disk hangs", func(s injection) { s.hangDisk(s.follower, s.length) }},
	{"the leader's disk for files hangs", func(s injection) { s.hangFilesDisk(s.leader) }},
	{"a follower's disk for files hangs", func(s injection) { s.hangFilesDisk(s.follower) }},
	{"bits flip in a node's files", injection.flipBits},
	{"bits flip in a node's files, and the other nodes are replaced", injection.replaceOtherNodes},
	{"a node's disk is slow", injection.slowDisk},
	{"the leader loses power", func(s injection) { s.cutPower(s.leader.Name) }},
	{"a follower loses power", func(s injection) { s.cutPower(s.follower.Name) }},
	{"a majority loses power", func(s injection) { s.cutPower(s.leader.Name, s.follower.Name) }},
	{"all nodes lose power", func(s injection) { s.cutPower(nodes...) }},
	{"a worker loses power", func(s injection) { s.cutPower(s.worker) }},
	{"all nodes and workers lose power", func(s injection) { s.cutPower(slices.Concat(nodes, workers)...) }},
	{"a node's clock jumps forward", func(s injection) { s.jumpClock(1) }},
	{"a node's clock jumps back", func(s injection) { s.jumpClock(-1) }},
	{"restore a snapshot", injection.restoreSnapshot},
	{"rotate the gossip key", injection.rotateGossipKey},
	lateDowngrade,
}

// injection holds the victims and the duration of one fault.
type injection struct {
	*world
	load             *load
	verdict          *verdict
	leader, follower *local.Node
	node             *local.Node // either leader or follower
	worker           string
	gateway          string
	length           time.Duration

	site, otherSite, thirdSite string // site is the site of the field node
}

func (w *world) newInjection(v *verdict, r *rand.Rand) injection {
	s := injection{world: w, load: v.load, verdict: v, worker: workers[r.IntN(len(workers))], length: time.Duration(200+r.IntN(3800)) * time.Millisecond}
	var err error
	s.leader, err = w.Leader(w.t.Context(), w.AdminClient)
	w.Must(err)
	s.follower = w.Nodes[(slices.Index(w.Nodes, s.leader)+1+r.IntN(len(nodes)-1))%len(nodes)]
	s.node = []*local.Node{s.leader, s.follower}[r.IntN(2)]
	if hasGateways() {
		s.gateway = w.findBusierGateway()
	}
	if isAcrossSites() {
		s.site = siteOf[s.node.Name]
		others, first := slices.DeleteFunc(slices.Clone(sites), func(site string) bool { return site == s.site }), r.IntN(2)
		s.otherSite, s.thirdSite = others[first], others[1-first]
	}
	return s
}

func (s injection) String() string {
	text := fmt.Sprintf("leader %s, follower %s, node %s, worker %s, %v", s.leader.Name, s.follower.Name, s.node.Name, s.worker, s.length)
	if isAcrossSites() {
		text += fmt.Sprintf(", site %s, other site %s", s.site, s.otherSite)
	}
	if hasGateways() {
		text += ", gateway " + s.gateway
	}
	return text
}

// holdFault waits for the fault's duration. No check depends on anything happening within that time.
func (s injection) holdFault() { <-time.After(s.length) }

func (s injection) killNodes(victims ...*local.Node) {
	for _, n := range victims {
		n.Process.Kill()
	}
	s.holdFault()
	for _, n := range victims {
		s.startNode(n)
	}
}

func (s injection) freezeProcess(p *local.Process, meanwhile func()) {
	s.Must(p.Signal(syscall.SIGSTOP))
	meanwhile()
	s.Must(p.Signal(syscall.SIGCONT))
}

// iptables rules, each to be completed with the other host's address.
var (
	inbound  = []string{"INPUT -s"}
	outbound = []string{"OUTPUT -d"}
	both     = slices.Concat(inbound, outbound)
	lossy    = []string{"INPUT -m statistic --mode random --probability 0.3 -s"}
	allHosts = slices.Concat(nodes, workers, []string{"clients"})
)

// dropPackets drops packets between a host and others.
func (s injection) dropPackets(host string, rules []string, meanwhile func(), others ...string) {
	iptables := strings.Join(hostCommand(host), " ") + " iptables -w"
	var addresses []string
	for _, other := range others {
		if other != host {
			addresses = append(addresses, address[other])
		}
	}
	for _, rule := range rules {
		s.runShell("%s -A %s %s -j DROP", iptables, rule, strings.Join(addresses, ","))
	}
	meanwhile()
	s.runShell("%s -F", iptables)
}

func (s injection) flapLink() {
	s.length /= 4
	for range 3 {
		s.holdFault()
		s.dropPackets(s.node.Name, both, s.holdFault, allHosts...)
	}
}

// waitUntilNodeMayStop repeats weir raft may-stop until the cluster agrees, as the manual requires
// before replacing a node.
func (s injection) waitUntilNodeMayStop(n *local.Node) { s.runWeirUntilDone("raft may-stop " + n.Name) }

func (s injection) wipeNode() {
	s.node.Process.Kill()
	s.recordOnlyCopies(s.node)
	s.emptyDataDir(s.node)
	s.startNode(s.node)
}

func (w *world) emptyDataDir(n *local.Node) { w.runShell("find '%s' -mindepth 1 -delete", n.DataDir()) }

func (s injection) replaceCertificate() {
	pair, err := s.CA.Issue(mtls.Request{Role: mtls.RoleNode, Name: s.node.Name, Hosts: []string{hostName(s.node.Name)}, Valid: 7 * 24 * time.Hour})
	s.Must(err)
	s.Must(pair.Save(filepath.Join(s.node.TLSDir(), "node.pem"), filepath.Join(s.node.TLSDir(), "node-key.pem")))
}

// recordDeath records that the worker was down from the given time until now. Builds that it ran in
// that period are allowed to restart.
func (s injection) recordDeath(from time.Time, diskLost bool) {
	s.deaths = append(s.deaths, death{worker: s.worker, from: from, to: time.Now(), diskLost: diskLost})
}

func (s injection) killWorker() {
	defer s.recordDeath(time.Now(), false)
	s.workers[s.worker].Kill()
	s.holdFault()
	s.startWorker(s.worker)
}

func (s injection) rollBackWorker() {
	defer s.recordDeath(time.Now(), true)
	dir := filepath.Join(s.WorkerDir(s.worker), "disk")
	// Retry the copy once: a system call of the frozen worker may still have been changing files.
	s.freezeProcess(s.workers[s.worker], func() { s.runShell("cd '%s'; cp -a state copy || { rm -rf copy; cp -a state copy; }", dir) })
	s.holdFault()
	s.workers[s.worker].Kill()
	s.runShell("cd '%s'; rm -rf lost; mv state lost; mv copy state", dir)
	// Sync the copy. Otherwise a later power cut would damage it.
	if d := s.disks[s.worker]; d != nil {
		s.Must(unix.Syncfs(int(d.root.Fd())))
	}
	s.startWorker(s.worker)
}

func (s injection) loseWorker() {
	defer s.recordDeath(time.Now(), false)
	s.dropPackets(s.worker, both, s.waitForLeaseExpiry, nodes...)
}

func (s injection) waitForLeaseExpiry() {
	s.waitFor(func() error {
		list, err := s.AdminClient.Admin().ListWorkers(s.t.Context(), &pb.ListWorkersRequest{Pool: "p"})
		if slices.ContainsFunc(list.GetWorkers(), func(k *pb.Worker) bool { return k.Name == s.worker && (k.Connected || k.Running > 0) }) {
			return errors.New("the worker still has leases")
		}
		return err
	})
}
