//go:build linux

package chaostest

import (
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// crowdSize is the number of idle workers. It is large enough to make all workers keep spare
	// connections to the nodes.
	crowdSize = 120
	// hiddenWorker reaches the nodes only through the balancer.
	hiddenWorker    = "w2"
	balancerHost    = "192.0.2.4"
	balancerAddress = balancerHost + ":7000"
	// longSilence is longer than a lease's TTL, so a worker that simply waited for the fault to end
	// would lose its builds.
	longSilence = 17 * time.Second
)

// isCrowded reports whether the layout is five nodes with a large pool, a balancer and a firewall.
func isCrowded() bool { return *layout == "crowd" }

func placeCrowdedHosts() {
	nodes = append(nodes, "n4", "n5")
	address["n4"], address["n5"] = "192.0.2.14", "192.0.2.15"
	allHosts = slices.Concat(nodes, workers, []string{"clients"})
}

// crowdFaults returns the only faults that are injected in the layout "crowd".
func crowdFaults() []fault {
	usual := []string{"kill the leader", "kill a follower", "restart a node", "freeze the leader", "kill a worker", "transfer leadership",
		"cut the leader from its peers", "cut the leader from the workers"}
	return append([]fault{
		{"a firewall forgets the workers' connections", injection.forgetWorkerConns},
		{"the leader dies after a firewall has forgotten the spare connections", injection.killLeaderBesideDeadSpares},
		{"restart the balancer", func(s injection) { s.balancer.stop(); s.holdFault(); s.startBalancer() }},
		{"freeze the leader for longer than a lease", func(s injection) { s.freezeProcess(s.leader.Process, holdLongSilence) }},
	}, slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !slices.Contains(usual, f.name) })...)
}

func holdLongSilence() { <-time.After(longSilence) }

// startCrowd starts the balancer and the idle workers, and hides the nodes from one real worker.
func (w *world) startCrowd() {
	w.runShell("ip address add %s/24 dev lan", balancerHost)
	w.startBalancer()
	w.t.Cleanup(func() { w.balancer.stop() })
	direct, err := capability.Load(w.Path("worker.cap"))
	w.Must(err)
	balanced, err := direct.AtBalancer([]string{balancerAddress})
	w.Must(err)
	w.Must(balanced.Save(w.Path("balanced.cap")))
	// Give each node a MAC address that no host has, so that the worker's packets to the nodes are
	// lost.
	for _, n := range nodes {
		w.runShell("ip -n %s neighbour replace %s lladdr 02:00:00:00:00:01 dev eth0 nud permanent", hiddenWorker, address[n])
	}

	w.runWeirUntilDone("pool create crowd --worker-cap crowd.cap")
	crowd := exec.Command(w.Binary, "bench", "sim-workers", "--connect", w.Path("crowd.cap"), "--pool", "crowd", "--workers", fmt.Sprint(crowdSize), "--hold")
	crowd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	w.Must(crowd.Start())
	w.t.Cleanup(func() {
		_ = crowd.Process.Kill() // checkCrowd reports if the process ended early
		_ = crowd.Wait()
	})
}

// checkCrowd checks that all idle workers are connected again, and that the worker with direct
// access to the nodes has a connection to each node.
func (w *world) checkCrowd() error {
	pool, err := w.AdminClient.Admin().GetPool(w.t.Context(), &pb.GetPoolRequest{Name: "crowd"})
	if connected := pool.GetWorkersConnected(); connected != crowdSize {
		return fmt.Errorf("%d of %d idle workers are connected: %v", connected, crowdSize, err)
	}
	open := w.listConns(workers[0])
	for _, n := range w.Nodes {
		if !slices.ContainsFunc(open, func(c tcpConn) bool { return c.leadsTo(n) }) {
			return fmt.Errorf("%s has no spare connection to %s", workers[0], n.Name)
		}
	}
	return nil
}

type tcpConn struct{ local, remote string }

func (c tcpConn) leadsTo(n *local.Node) bool { return strings.HasPrefix(c.remote, address[n.Name]+":") }

func (w *world) listConns(host string) (all []tcpConn) {
	argv := append(hostCommand(host), "ss", "-4Htn", "state", "established")
	listing, err := exec.Command(argv[0], argv[1:]...).Output()
	w.Must(err)
	for line := range strings.Lines(string(listing)) {
		fields := strings.Fields(line) // fields 0 and 1 are the receive and send queues
		all = append(all, tcpConn{local: fields[2], remote: fields[3]})
	}
	return all
}

// forgetConns acts as a firewall that has lost its state: while meanwhile runs, it drops the
// packets of the real workers' open connections, except connections to the node kept. New
// connections work.
func (s injection) forgetConns(kept *local.Node, meanwhile func()) {
	for _, worker := range workers {
		rules := "*filter\n"
		for _, c := range s.listConns(worker) {
			_, port, err := net.SplitHostPort(c.local)
			s.Must(err)
			if kept == nil || !c.leadsTo(kept) {
				rules += fmt.Sprintf("-A INPUT -p tcp --dport %[1]s -j DROP\n-A OUTPUT -p tcp --sport %[1]s -j DROP\n", port)
			}
		}
		argv := append(hostCommand(worker), "iptables-restore", "-w")
		restore := exec.Command(argv[0], argv[1:]...)
		restore.Stdin = strings.NewReader(rules + "COMMIT\n")
		weirtest.MustRun(s.t, restore)
	}
	meanwhile()
	for _, worker := range workers {
		s.runShell("%s iptables -w -F", strings.Join(hostCommand(worker), " "))
	}
}

func (s injection) forgetWorkerConns() { s.forgetConns(nil, holdLongSilence) }

func (s injection) killLeaderBesideDeadSpares() {
	s.forgetConns(s.leader, func() {
		s.killNodes(s.leader)
		holdLongSilence()
	})
}

// balancer forwards connections to the nodes in turn. It skips a node that refuses, but cannot tell that one is frozen.
type balancer struct {
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (w *world) startBalancer() {
	listener, err := net.Listen("tcp", balancerAddress)
	w.Must(err)
	ctx, cancel := context.WithCancel(w.t.Context())
	b := &balancer{cancel: cancel}
	context.AfterFunc(ctx, func() { listener.Close() })
	b.running.Go(func() {
		for turn := 0; ; turn++ {
			caller, err := listener.Accept()
			if err != nil {
				return
			}
			first := turn % len(w.Nodes)
			b.running.Go(func() { b.forward(ctx, caller, slices.Concat(w.Nodes[first:], w.Nodes[:first])) })
		}
	})
	w.balancer = b
}

func (b *balancer) forward(ctx context.Context, caller net.Conn, to []*local.Node) {
	defer caller.Close()
	for _, n := range to {
		node, err := new(net.Dialer).DialContext(ctx, "tcp", n.Listen)
		if err != nil {
			continue
		}
		defer context.AfterFunc(ctx, func() { node.Close(); caller.Close() })()
		b.running.Go(func() {
			_, _ = io.Copy(node, caller) // either side may close the connection
			node.Close()
		})
		_, _ = io.Copy(caller, node)
		return
	}
}

func (b *balancer) stop() {
	b.cancel()
	b.running.Wait()
}
