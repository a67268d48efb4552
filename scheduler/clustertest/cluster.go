//go:build linux

package clustertest

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler"
)

// Timeout is how long a test waits for what must happen.
const Timeout = 60 * time.Second

// Options say what to run. The zero value is three nodes with the profile wan, whose timeouts are
// so long that a busy machine causes no election.
type Options struct {
	Nodes  int
	Change func(*scheduler.Config) // edits every node's configuration, after the defaults are set
	Level  hclog.Level             // level of the log that a failed test prints; 0 means info
	Ahead  time.Duration           // how far all nodes' clocks are ahead of the test's clock

	HashEvery  time.Duration // interval of the state hashes that nodes compare; 0 means the default
	SweepEvery time.Duration // interval of the search for expired files; 0 means the default

	// ChangeHooks, if set, edits a node's hooks each time the node starts.
	ChangeHooks func(node string, hooks *scheduler.Hooks)

	// Route, if set, returns the address that node from dials to reach node to. By default, nodes
	// dial each other directly.
	Route func(from, to, address string) string
}

// Cluster is a running cluster.
type Cluster struct {
	Net   *Network
	Nodes []*Node
	Admin capability.Capability

	t       testing.TB
	options Options
	dir     string
	ca      *mtls.Authority

	// Each has its own lock, or on a busy machine Raft would wait for seconds behind the lines of many workers.
	nodeLog, workerLog hclog.Logger
}

// Start starts a cluster, which ends with the test, and makes its admin
// capability.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	c := newCluster(t, o)
	for _, n := range c.Nodes {
		n.Start()
	}
	c.Admin = c.initAdmin()
	c.awaitLevel(fsm.FeatureLevel)
	return c
}

// newCluster makes a cluster whose nodes are not started.
func newCluster(t testing.TB, o Options) *Cluster {
	t.Helper()
	o.Nodes = cmp.Or(o.Nodes, 3)
	c := &Cluster{Net: NewNetwork(), t: t, options: o, dir: t.TempDir()}
	t.Cleanup(c.printLogOfFailure)
	c.nodeLog = openLogger(t, c.dir, o.Level)
	c.workerLog = openLogger(t, c.dir, o.Level)
	ca, err := mtls.NewAuthority("test cluster", time.Hour)
	c.must(err)
	c.ca = ca
	for i := range o.Nodes {
		c.Nodes = append(c.Nodes, c.newNode(fmt.Sprintf("n%d", i+1)))
	}
	t.Cleanup(c.stop)
	for _, n := range c.Nodes {
		n.Ahead = o.Ahead
	}
	return c
}

// awaitLevel waits until every node has applied a feature level.
func (c *Cluster) awaitLevel(level uint32) {
	c.t.Helper()
	for _, n := range c.Nodes {
		c.Wait(fmt.Sprintf("feature level %d on %s", level, n.Name), func() (has bool) {
			n.Server.Store().View(func(s *fsm.State) { has = s.FeatureLevel() >= level })
			return has
		})
	}
}

// AddNode makes one more node, which is not started.
func (c *Cluster) AddNode(name string) *Node {
	c.t.Helper()
	n := c.newNode(name)
	c.Nodes = append(c.Nodes, n)
	return n
}

func (c *Cluster) stop() {
	c.Net.Heal()
	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, n := range c.Nodes {
		n.proxy.stop()
	}
}

func (c *Cluster) must(err error) {
	c.t.Helper()
	testenv.Must(c.t, err)
}

// Context returns a context that ends with the test, or after Timeout.
func (c *Cluster) Context() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), Timeout)
	c.t.Cleanup(cancel)
	return ctx
}

// Wait returns once cond is true; what says what is waited for.
func (c *Cluster) Wait(what string, cond func() bool) {
	c.t.Helper()
	deadline := time.Now().Add(Timeout)
	for !cond() {
		if time.Now().After(deadline) {
			c.t.Fatalf("wait for %s: it did not happen within %v", what, Timeout)
		}
		<-time.After(10 * time.Millisecond)
	}
}

// Leader waits for a leader and returns it. If two nodes claim to lead, it returns the one with the later
// term.
func (c *Cluster) Leader() *Node {
	c.t.Helper()
	var leader *Node
	c.Wait("a leader", func() bool {
		for _, n := range c.Nodes {
			if n.Leads() && (leader == nil || n.currentTerm() > leader.currentTerm()) {
				leader = n
			}
		}
		return leader != nil
	})
	return leader
}

// Transfer makes a node the leader. It retries, because a busy node may not take over at once, or
// may lose the election.
func (c *Cluster) Transfer(by *client.Client, to *Node) {
	c.t.Helper()
	c.Wait(to.Name+" to become the leader", func() bool {
		moved, err := by.Members().TransferLeadership(c.Context(), &pb.TransferLeadershipRequest{To: to.Name})
		if why := client.Reason(err); why == reason.Refused || why == reason.UnknownOutcome {
			return false
		}
		c.must(err)
		return moved.Leader == to.Name && c.Leader() == to
	})
}

// Followers returns the running nodes that do not lead.
func (c *Cluster) Followers() []*Node {
	_, followers := c.leaderAndFollowers()
	return followers
}

// leaderAndFollowers returns the leader and the other running nodes, with no election in between.
func (c *Cluster) leaderAndFollowers() (leader *Node, followers []*Node) {
	leader = c.Leader()
	for _, n := range c.Nodes {
		if n != leader && n.Runs() {
			followers = append(followers, n)
		}
	}
	return leader, followers
}

// clientAddresses returns the addresses at which clients and workers dial the nodes, or all nodes
// if none is given.
func (c *Cluster) clientAddresses(nodes ...*Node) []string {
	if len(nodes) == 0 {
		nodes = c.Nodes
	}
	var all []string
	for _, n := range nodes {
		all = append(all, n.Address)
	}
	return all
}

// Client returns a client that uses only the given nodes; all, if none is given.
func (c *Cluster) Client(with capability.Capability, nodes ...*Node) *client.Client {
	c.t.Helper()
	narrowed, err := capability.New(with.Token(), c.clientAddresses(nodes...), with.Pins())
	c.must(err)
	cl, err := client.New(narrowed, client.Options{RetryFor: Timeout / 2, FixedAddresses: len(nodes) > 0})
	c.must(err)
	c.t.Cleanup(func() { cl.Close() })
	return cl
}

func (c *Cluster) initAdmin() capability.Capability {
	c.t.Helper()
	cl, err := client.NewWithCredentials(c.clientAddresses(), c.Nodes[0].loadIdentity().Dialing(), client.Options{RetryFor: Timeout})
	c.must(err)
	defer cl.Close()
	c.Leader()
	token, hash := newToken()
	made, err := cl.Admin().AdminInit(c.Context(), &pb.AdminInitRequest{TokenSha256: hash})
	c.must(err)
	return c.assembleCapability(made, token)
}

// NewCapability makes a capability.
func (c *Cluster) NewCapability(want *pb.CreateCapabilityRequest) (capability.Capability, string) {
	c.t.Helper()
	token, hash := newToken()
	want.TokenSha256 = hash
	made, err := c.Client(c.Admin).Admin().CreateCapability(c.Context(), want)
	c.must(err)
	return c.assembleCapability(made, token), made.Capability.Id
}

// NewPool makes a pool and returns its worker capability.
func (c *Cluster) NewPool(name string, config *pb.PoolConfig) capability.Capability {
	c.t.Helper()
	c.createWithRetry(func(cl *client.Client) error {
		_, err := cl.Admin().CreatePool(c.Context(), &pb.CreatePoolRequest{Name: name, Config: config})
		return err
	})
	with, _ := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{name}})
	return with
}

// NewClient makes a client and returns its submit capability.
func (c *Cluster) NewClient(name string, pools ...string) capability.Capability {
	c.t.Helper()
	c.createWithRetry(func(cl *client.Client) error {
		_, err := cl.Admin().AddClient(c.Context(), &pb.AddClientRequest{Name: name})
		return err
	})
	with, _ := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: name, Pools: pools})
	return with
}

// createWithRetry creates something that can be created only once. On a busy machine the leadership may
// change during the call. The call is then repeated, and may find that it has already succeeded.
func (c *Cluster) createWithRetry(ask func(*client.Client) error) {
	c.t.Helper()
	cl := c.Client(c.Admin)
	unknown := false
	for {
		err := ask(cl)
		switch why := client.Reason(err); {
		case why == reason.UnknownOutcome:
			unknown = true
		case unknown && why == reason.Conflict:
			return
		default:
			c.must(err)
			return
		}
	}
}

func newToken() (capability.Token, []byte) {
	token := capability.NewToken()
	hash, err := hex.DecodeString(token.Hash())
	if err != nil {
		panic(err)
	}
	return token, hash
}

// assembleCapability makes a capability as the command line does, from what the cluster
// returned.
func (c *Cluster) assembleCapability(made *pb.NewCapability, token capability.Token) capability.Capability {
	c.t.Helper()
	var pins []mtls.Pin
	for _, text := range made.CaPins {
		pin, err := mtls.ParsePin(text)
		c.must(err)
		pins = append(pins, pin)
	}
	full, err := capability.New(token, made.Addresses, pins)
	c.must(err)
	return full
}

// Log returns what the nodes and workers have logged so far.
func (c *Cluster) Log() string {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(c.dir, logFile))
	c.must(err)
	return string(text)
}

const logFile = "log"

func (c *Cluster) printLogOfFailure() {
	if text, err := os.ReadFile(filepath.Join(c.dir, logFile)); err == nil && c.t.Failed() {
		_, _ = fmt.Fprintf(c.t.Output(), "the nodes' log:\n%s", text) // it cannot fail
	}
}

// openLogger returns a logger that appends to the cluster's log file.
func openLogger(t testing.TB, dir string, level hclog.Level) hclog.Logger {
	if level == hclog.NoLevel {
		level = hclog.Info
	}
	file, err := os.OpenFile(filepath.Join(dir, logFile), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
	testenv.Must(t, err)
	t.Cleanup(func() { file.Close() })
	return hclog.New(&hclog.LoggerOptions{Output: file, Level: level, TimeFormat: "15:04:05.000"})
}
