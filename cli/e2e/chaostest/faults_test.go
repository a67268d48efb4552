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

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// fault is a kind of trouble. strike returns when it is healed.
type fault struct {
	name   string
	strike func(strike)
}

var faults = []fault{
	{"kill the leader", func(s strike) { s.kill(s.leader) }},
	{"kill a follower", func(s strike) { s.kill(s.follower) }},
	{"kill a majority", func(s strike) { s.kill(s.leader, s.follower) }},
	{"kill all nodes", func(s strike) { s.kill(s.Nodes...) }},
	{"restart a node", func(s strike) { s.stopNode(s.node); s.startNode(s.node) }},
	{"freeze the leader", func(s strike) { s.freeze(s.leader.Process, s.last) }},
	{"freeze a follower", func(s strike) { s.freeze(s.follower.Process, s.last) }},
	{"freeze a worker", func(s strike) { s.freeze(s.workers[s.worker], s.last) }},
	{"kill a worker", strike.killWorker},
	{"put a worker's directory back", strike.rollBackWorker},
	{"cut a worker off", func(s strike) { s.cut(s.worker, both, s.last, nodes...) }},
	{"cut a worker off until its leases expire", strike.loseWorker},
	{"a worker dies before it has read its grants", strike.loseGrants},
	{"kill all nodes for long while a client reads a log", strike.interruptFollower},
	{"the first name server is silent", strike.silenceFirstNameServer},
	{"all name servers fail", strike.failNameServers},
	{"cut a node off", func(s strike) { s.cut(s.node.Name, both, s.last, everybody...) }},
	{"a node hears no peer", func(s strike) { s.cut(s.node.Name, inbound, s.last, nodes...) }},
	{"no peer hears a node", func(s strike) { s.cut(s.node.Name, outbound, s.last, nodes...) }},
	{"cut the leader from its peers", func(s strike) { s.cut(s.leader.Name, both, s.last, nodes...) }},
	{"cut the leader from one peer", func(s strike) { s.cut(s.leader.Name, both, s.last, s.follower.Name) }},
	{"cut the leader from the workers", func(s strike) { s.cut(s.leader.Name, both, s.last, workers...) }},
	{"cut the leader from the clients", func(s strike) { s.cut(s.leader.Name, both, s.last, "clients") }},
	{"a node loses packets", func(s strike) { s.cut(s.node.Name, lossy, s.last, everybody...) }},
	{"a node's link flaps", strike.flap},
	{"a node's disk is full", strike.fillDisk},
	{"wipe a node", func(s strike) { s.untilLogsCopied(); s.wipe() }},
	{"remove a node and add it again", func(s strike) {
		s.untilLogsCopied()
		s.weir("raft remove --force "+s.node.Name, "shows the members")
		s.wipe()
	}},
	{"demote a node", func(s strike) {
		s.weir("raft demote --force " + s.node.Name)
		s.last()
		s.weir("raft promote " + s.node.Name)
	}},
	{"transfer leadership", func(s strike) { s.weir("raft transfer") }},
	{"replace a certificate", strike.replaceCertificate},
	{"save a snapshot", func(s strike) { s.weir("snapshot save weir.snap") }},
}

// moreFaults take too long to prepare for a short run.
var moreFaults = []fault{
	{"the leader's disk hangs", func(s strike) { s.hangDisk(s.leader, 2*s.length) }},
	{"a follower's disk hangs", func(s strike) { s.hangDisk(s.follower, s.length) }},
	{"a node's disk is slow", strike.slowDisk},
	{"a node's clock jumps forward", func(s strike) { s.jump(1) }},
	{"a node's clock jumps back", func(s strike) { s.jump(-1) }},
	{"restore a snapshot", strike.restore},
	{"rotate the gossip key", strike.rotateGossipKey},
	lateDowngrade,
}

// strike is the victims and the length of one fault.
type strike struct {
	*world
	load             *load
	leader, follower *local.Node
	node             *local.Node // one of these two
	worker           string
	length           time.Duration
}

func (w *world) aim(l *load, r *rand.Rand) strike {
	s := strike{world: w, load: l, worker: workers[r.IntN(len(workers))], length: time.Duration(200+r.IntN(3800)) * time.Millisecond}
	var err error
	s.leader, err = w.Leader(w.t.Context(), w.admin)
	w.must(err)
	s.follower = w.Nodes[(slices.Index(w.Nodes, s.leader)+1+r.IntN(2))%3]
	s.node = []*local.Node{s.leader, s.follower}[r.IntN(2)]
	return s
}

func (s strike) String() string {
	return fmt.Sprintf("leader %s, follower %s, node %s, worker %s, %v", s.leader.Name, s.follower.Name, s.node.Name, s.worker, s.length)
}

// last lets the fault last. No result depends on this time being enough for anything.
func (s strike) last() { <-time.After(s.length) }

func (s strike) kill(victims ...*local.Node) {
	for _, n := range victims {
		n.Process.Kill()
	}
	s.last()
	for _, n := range victims {
		s.startNode(n)
	}
}

func (s strike) freeze(p *local.Process, meanwhile func()) {
	s.must(p.Signal(syscall.SIGSTOP))
	meanwhile()
	s.must(p.Signal(syscall.SIGCONT))
}

// Rules of iptables, each without the other host's address.
var (
	inbound   = []string{"INPUT -s"}
	outbound  = []string{"OUTPUT -d"}
	both      = slices.Concat(inbound, outbound)
	lossy     = []string{"INPUT -m statistic --mode random --probability 0.3 -s"}
	everybody = slices.Concat(nodes, workers, []string{"clients"})
)

// cut drops packets between a host and others.
func (s strike) cut(host string, rules []string, meanwhile func(), others ...string) {
	iptables := strings.Join(on(host), " ") + " iptables -w"
	var addresses []string
	for _, other := range others {
		if other != host {
			addresses = append(addresses, address[other])
		}
	}
	for _, rule := range rules {
		s.shell("%s -A %s %s -j DROP", iptables, rule, strings.Join(addresses, ","))
	}
	meanwhile()
	s.shell("%s -F", iptables)
}

func (s strike) flap() {
	s.length /= 4
	for range 3 {
		s.last()
		s.cut(s.node.Name, both, s.last, everybody...)
	}
}

// untilLogsCopied waits as the manual says to before a node is replaced.
func (w *world) untilLogsCopied() {
	w.until(func() error {
		for _, n := range w.Nodes {
			if warning := w.status(n).Warning; strings.Contains(warning, "logs") {
				return fmt.Errorf("%s warns: %s", n.Name, warning)
			}
		}
		return nil
	})
}

func (s strike) wipe() {
	s.node.Process.Kill()
	s.shell("find '%s' -mindepth 1 -delete", s.node.DataDir())
	s.startNode(s.node)
}

func (s strike) replaceCertificate() {
	pair, err := s.CA.Issue(mtls.Request{Role: mtls.RoleNode, Name: s.node.Name, Hosts: []string{hostName(s.node.Name)}, Valid: 7 * 24 * time.Hour})
	s.must(err)
	s.must(pair.Save(filepath.Join(s.node.TLSDir(), "node.pem"), filepath.Join(s.node.TLSDir(), "node-key.pem")))
}

// died excuses the builds that the worker has had since a time.
func (s strike) died(from time.Time, diskLost bool) {
	s.deaths = append(s.deaths, death{s.worker, from, time.Now(), diskLost})
}

func (s strike) killWorker() {
	defer s.died(time.Now(), false)
	s.workers[s.worker].Kill()
	s.last()
	s.startWorker(s.worker)
}

func (s strike) rollBackWorker() {
	defer s.died(time.Now(), true)
	dir := s.WorkerDir(s.worker)
	s.freeze(s.workers[s.worker], func() { s.shell("cd '%s'; cp -a state copy || { rm -rf copy; cp -a state copy; }", dir) }) // a call may have been on its way
	s.last()
	s.workers[s.worker].Kill()
	s.shell("cd '%s'; rm -rf lost; mv state lost; mv copy state", dir)
	s.startWorker(s.worker)
}

func (s strike) loseWorker() {
	defer s.died(time.Now(), false)
	s.cut(s.worker, both, s.untilLeasesExpired, nodes...)
}

func (s strike) untilLeasesExpired() {
	s.until(func() error {
		list, err := s.admin.Admin().ListWorkers(s.t.Context(), &pb.ListWorkersRequest{Pool: "p"})
		if slices.ContainsFunc(list.GetWorkers(), func(k *pb.Worker) bool { return k.Name == s.worker && (k.Connected || k.Running > 0) }) {
			return errors.New("the worker still has leases")
		}
		return err
	})
}
