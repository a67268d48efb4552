package raftnode

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode/internal/nodetest"
)

// tally is a machine that remembers every command, in order. A command's result
// is its place in that order.
type tally struct {
	commands []string
	indexes  []uint64
	batches  int
}

func (m *tally) Apply(index uint64, commands [][]byte) []any {
	results := make([]any, len(commands))
	for i, c := range commands {
		m.commands = append(m.commands, string(c))
		results[i] = len(m.commands)
	}
	m.indexes = append(m.indexes, index)
	m.batches++
	return results
}

func (m *tally) Snapshot() Snapshot { return tallySnapshot(slices.Clip(m.commands)) }

func (m *tally) Restore(r io.Reader) error {
	m.commands = nil
	for {
		var size [4]byte
		if _, err := io.ReadFull(r, size[:]); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		c := make([]byte, binary.BigEndian.Uint32(size[:]))
		if _, err := io.ReadFull(r, c); err != nil {
			return err
		}
		if string(c) == fromLater {
			return errUpgrade
		}
		m.commands = append(m.commands, string(c))
	}
}

// fromLater is a command that simulates a later release: a tally cannot restore a snapshot that
// contains it.
const fromLater = "of a later release"

var errUpgrade = errors.New("feature level 8, and this program has 7: upgrade this node")

type tallySnapshot []string

func (s tallySnapshot) WriteTo(w io.Writer) (total int64, err error) {
	for _, c := range s {
		n, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(c))), c...))
		total += int64(n)
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

func (tallySnapshot) Release() {}

// patient has timeouts so long that a busy machine causes no election.
var patient = Profile{"patient", 1500 * time.Millisecond, 1500 * time.Millisecond, 1500 * time.Millisecond, 3 * time.Second}

// testCluster is several nodes in this process, with real ports, TLS and disks.
type testCluster struct {
	t     testing.TB
	ca    *nodetest.CA
	net   *testNet
	nodes []*testNode
	tune  func(*Config)
	serve func(pb.MembershipServer) pb.MembershipServer // wraps the membership service; nil: no wrapper
}

type testNode struct {
	cluster *testCluster
	name    string
	addr    string
	dir     string
	tls     *mtls.Node
	faults  *Faults

	node    *Node
	machine *tally
	terms   chan context.Context // receives the context of each term that this node leads
	stop    context.CancelFunc
	ended   chan error
	served  *sync.WaitGroup

	mu    sync.Mutex
	audit []string
}

// newTestCluster makes n nodes that are not started.
func newTestCluster(t testing.TB, n int, tune func(*Config)) *testCluster {
	c := &testCluster{t: t, ca: nodetest.NewCA(t), net: newTestNet(), tune: tune}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.faults.Resume()
			n.faults.Fail(nil)
			if n.stop != nil {
				n.stop()
			}
		}
		for _, n := range c.nodes {
			c.net.heal(n.addr)
		}
		for _, n := range c.nodes {
			_ = n.shutdown()
		}
	})
	for i := range n {
		c.add(fmt.Sprintf("n%d", i+1))
	}
	return c
}

func (c *testCluster) add(name string) *testNode {
	addr, err := freeport.Find("127.0.0.1")
	must(c.t, err)
	n := &testNode{cluster: c, name: name, addr: addr, dir: c.t.TempDir(), tls: c.ca.Issue(c.t, name), faults: &Faults{}}
	c.nodes = append(c.nodes, n)
	return n
}

func (c *testCluster) addresses() []string {
	var all []string
	for _, n := range c.nodes {
		all = append(all, n.addr)
	}
	return all
}

func (c *testCluster) startAll() {
	for _, n := range c.nodes {
		n.start()
	}
}

func (n *testNode) config() Config {
	c := Config{
		DataDir: n.dir, Name: n.name, Advertise: n.addr, Join: n.cluster.addresses(), BootstrapExpect: len(n.cluster.nodes),
		Profile: patient, DialTLS: n.tls.ClientConfig, Dial: n.cluster.net.dialer(n.addr), Faults: n.faults,
		Logger: nodetest.Logger(n.name), Audit: n.audited,
	}
	if n.cluster.tune != nil {
		n.cluster.tune(&c)
	}
	return c
}

func (n *testNode) audited(_, what string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.audit = append(n.audit, what)
}

func (n *testNode) start() { must(n.cluster.t, n.tryStart()) }

// tryStart opens the node and runs it with everything that serves it.
func (n *testNode) tryStart() error {
	config := n.config()
	var tcp net.Listener
	eventually(n.cluster.t, "listening on "+n.addr, func() (err error) {
		tcp, err = net.Listen("tcp", n.addr)
		return err
	})
	mux := NewMux(tcp, n.tls.ServerConfig(), config.Logger, n.audited)
	config.Raft = mux.Raft()
	machine := &tally{}
	node, err := Open(config, machine)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	ctx, stop := context.WithCancel(context.Background())
	serve, stopServing := context.WithCancel(context.Background())
	// Stop waits for a caller that has vanished after its handshake, by default for two minutes.
	server := grpc.NewServer(grpc.Creds(ServerCredentials()), grpc.ConnectionTimeout(10*time.Second))
	service := pb.MembershipServer(NewMembershipServer(node))
	if n.cluster.serve != nil {
		service = n.cluster.serve(service)
	}
	pb.RegisterMembershipServer(server, service)
	n.node, n.machine, n.stop, n.ended, n.served = node, machine, stop, make(chan error, 1), &sync.WaitGroup{}
	n.terms = make(chan context.Context, 64)
	n.served.Go(func() { _ = mux.Run(serve) })
	n.served.Go(func() { _ = server.Serve(mux.GRPC()) })
	n.served.Go(func() {
		n.ended <- node.Run(ctx, func(term context.Context) error {
			n.terms <- term
			<-term.Done()
			return nil
		})
		server.Stop()
		stopServing()
	})
	return nil
}

// shutdown stops the node as an operator does.
func (n *testNode) shutdown() error {
	if n.stop == nil {
		return nil
	}
	n.stop()
	err := testenv.Receive(n.cluster.t, n.ended)
	n.served.Wait()
	n.stop = nil
	return err
}

// kill stops the node without notifying the others.
func (n *testNode) kill() {
	n.cluster.net.cut(n.addr)
	n.faults.Resume()
	_ = n.shutdown()
	n.cluster.net.heal(n.addr)
}

// wipe kills the node and deletes its data directory.
func (n *testNode) wipe() {
	n.kill()
	must(n.cluster.t, os.RemoveAll(n.dir))
}

// leader waits until one running node leads, and the other running nodes follow it and have answered it.
func (c *testCluster) leader(except ...*testNode) *testNode {
	c.t.Helper()
	var found *testNode
	eventually(c.t, "a leader", func() error {
		found = nil
		for _, n := range c.nodes {
			if n.stop != nil && !slices.Contains(except, n) && n.node.Status().Leads {
				found = n
			}
		}
		if found == nil {
			return errors.New("none leads")
		}
		for _, n := range c.nodes {
			if n.stop == nil || slices.Contains(except, n) {
				continue
			}
			if n.node.Status().Leader.ID != found.node.ID() || !found.node.isAlive(n.node.ID()) {
				return fmt.Errorf("%s does not follow: %+v", n.name, n.node.Status())
			}
		}
		return nil
	})
	return found
}

func (c *testCluster) followers(leader *testNode) []*testNode {
	var others []*testNode
	for _, n := range c.nodes {
		if n != leader {
			others = append(others, n)
		}
	}
	return others
}

// propose commits a command through the current leader. If a leader is deposed before it answers,
// the next leader may already have the command. In that case it is not proposed again.
func (c *testCluster) propose(command string) {
	c.t.Helper()
	before := -1 // how many commands there were at the first try
	eventually(c.t, "committing "+command, func() error {
		for _, n := range c.nodes {
			if n.stop == nil || !n.node.Status().Leads {
				continue
			}
			have := n.applied()
			if before < 0 {
				before = len(have)
			}
			if len(have) > before && slices.Contains(have[before:], command) {
				return nil
			}
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			_, err := n.node.Propose(ctx, []byte(command))
			return err
		}
		return ErrNotLeader
	})
}

func (n *testNode) applied() []string {
	var commands []string
	n.node.View(func() { commands = slices.Clone(n.machine.commands) })
	return commands
}

// converge waits until all running nodes have applied the same commands, including want.
func (c *testCluster) converge(want ...string) {
	c.t.Helper()
	eventually(c.t, "the same state everywhere", func() error {
		var first []string
		for _, n := range c.nodes {
			if n.stop == nil {
				continue
			}
			got := n.applied()
			for _, w := range want {
				if !slices.Contains(got, w) {
					return fmt.Errorf("%s lacks %q: %d commands%s", n.name, w, len(got), c.describeNodes())
				}
			}
			if first == nil {
				first = got
			}
			if !slices.Equal(first, got) {
				return fmt.Errorf("%s has %d commands, another %d", n.name, len(got), len(first))
			}
		}
		return nil
	})
}

// describeNodes returns a line with the status of each running node.
func (c *testCluster) describeNodes() string {
	var text strings.Builder
	for _, n := range c.nodes {
		if n.stop != nil {
			fmt.Fprintf(&text, "\n%+v", n.node.Status())
		}
	}
	return text.String()
}

// snapshotAll has every running node take a snapshot, once it has applied the last command.
func (c *testCluster) snapshotAll() {
	c.t.Helper()
	all := c.leader().applied()
	c.converge(all[len(all)-1])
	for _, n := range c.nodes {
		if n.stop != nil {
			must(c.t, n.node.SnapshotNow(c.t.Context()))
		}
	}
}

// voters waits until the cluster has these voters, by name.
func (c *testCluster) voters(want ...string) {
	c.t.Helper()
	eventually(c.t, "the voters", func() error {
		for _, n := range c.nodes {
			if n.stop == nil {
				continue
			}
			var have []string
			for _, m := range n.node.Members() {
				if !m.Voter {
					return fmt.Errorf("%s does not vote yet", m.Name)
				}
				have = append(have, m.Name)
			}
			slices.Sort(have)
			if !slices.Equal(have, want) {
				return fmt.Errorf("%s knows the voters %v", n.name, have)
			}
		}
		return nil
	})
}

var must, eventually = testenv.Must, testenv.WaitForSuccess
