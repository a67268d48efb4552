package raftnode

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/simulated"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode/internal/storage"
)

// Machine is the replicated state machine. The node calls its methods from one goroutine at a time,
// and holds its lock: the read lock for Snapshot, and the write lock for the others.
type Machine interface {
	// Apply executes the commands of one log entry and returns one result for
	// each, by position. It is never called without commands. The slices belong
	// to the log: neither they nor parts of them may be kept.
	Apply(index uint64, commands [][]byte) []any
	// Snapshot returns the state as it is now, in constant time: later calls of
	// Apply must not show in it.
	Snapshot() Snapshot
	// Restore replaces the state by what a Snapshot wrote.
	Restore(r io.Reader) error
}

// Snapshot is the state at one moment. It is written in the background while
// commands continue to be applied.
type Snapshot interface {
	WriteTo(w io.Writer) (int64, error)
	// Release is called once, after the last WriteTo.
	Release()
}

// Profile is a set of timeouts for Raft and for calls between nodes. All nodes of a cluster must
// use the same profile.
type Profile struct {
	Name      string
	Heartbeat time.Duration // how long the leader may be silent before a follower starts an election
	Election  time.Duration // how long a candidate waits for votes
	Lease     time.Duration // a leader that reaches no majority for this long steps down
	RPC       time.Duration // longest wait for one answer of another node
}

// The profiles: Local is for nodes at one site, Default is the safe choice, and WAN is for nodes up to
// 400 ms apart. The lease equals the heartbeat timeout: with a shorter one, leaders on busy machines
// step down although their followers still hear them.
var (
	Local   = Profile{"local", 200 * time.Millisecond, 200 * time.Millisecond, 200 * time.Millisecond, time.Second}
	Default = Profile{"default", 500 * time.Millisecond, 500 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second}
	WAN     = Profile{"wan", 1500 * time.Millisecond, 1500 * time.Millisecond, 1500 * time.Millisecond, 10 * time.Second}
)

// ProfileByName returns the profile called local, default or wan.
func ProfileByName(name string) (Profile, error) {
	for _, p := range []Profile{Local, Default, WAN} {
		if p.Name == name {
			return p, nil
		}
	}
	return Profile{}, fmt.Errorf("unknown profile %q: use local, default or wan", name)
}

// The log stores.
const (
	Bolt = storage.Bolt
	WAL  = storage.WAL

	DefaultLogStore = storage.DefaultLogStore // Bolt, but WAL on riscv64
)

// MaxCommand is the largest command that can be proposed, in bytes.
const MaxCommand = 1 << 20

// Config holds a node's identity and settings. Zero values mean the default.
type Config struct {
	DataDir   string // made if missing; belongs to one node
	Name      string // the name in the node's certificate
	Advertise string // host:port at which the other nodes reach the mux

	BootstrapExpect int      // size of the cluster to create if no node at a Join address has data; 0: never create one
	Join            []string // host:port of nodes to ask for a cluster; may contain this node's own

	Profile  Profile
	LogStore string // Bolt or WAL; empty: DefaultLogStore

	Raft    net.Listener                      // connections of the raft/1 protocol: Mux.Raft
	DialTLS func(protocol string) *tls.Config // presents this node's certificate and demands a node's
	Dial    DialFunc                          // opens TCP connections; nil: package dial does
	// KeptConn, if set, returns a connection to an address that the program keeps open. CatchUp then needs no handshake.
	KeptConn func(address string) (grpc.ClientConnInterface, error)

	// A snapshot is due after SnapshotEntries entries (default 100,000) or SnapshotBytes bytes of
	// log (default 128 MiB), whichever comes first. The nodes take their snapshots at different
	// times.
	SnapshotEntries uint64
	SnapshotBytes   uint64
	// SnapshotRate limits how fast a snapshot is written, in bytes per second, so that the disk
	// stays available for the log. The default is 32 MiB.
	SnapshotRate int64
	// TrailingLogs is how many entries are kept after a snapshot for followers that lag. The
	// default is 10,240. Fewer are kept if they are large.
	TrailingLogs uint64

	StoreDeadline  time.Duration // a log write that takes longer counts as a stalled disk; default 2 s
	ProposeTimeout time.Duration // longest wait for the outcome of a proposal; default about 10 s
	Faults         *Faults       // disk faults, for tests; nil: none
	walSegment     int           // size of a WAL segment, for tests

	// ApplyObserver is called after each applied entry, in order, outside the
	// lock, on every node. It must not block, nor keep results.
	ApplyObserver func(index uint64, results []any)
	// MembersChanged is called for each membership change that this node has made as the leader,
	// with the context of the call that asked for the change. If it returns an error, that call
	// returns the error.
	MembersChanged func(ctx context.Context, change MemberChange) error
	// MayVote is called before a joining member is promoted. After ErrNoVote, the member stops asking and
	// serves as a non-voter. After any other error, it asks again. Nil promotes every member.
	MayVote func(NodeID) error
	// RankSuccessor orders the voters to which a leader may hand over, the lowest rank first. If it
	// is nil, all voters have the same rank.
	RankSuccessor func(NodeID) int
	// Unreadable is called with the reason when this program can never apply a log entry. The node
	// panics if Unreadable is nil or returns.
	Unreadable func(error)
	// Audit is called for connections refused for their certificate, name or cluster.
	Audit func(remote, what string)

	GossipKeyFile  string   // 32 bytes in base64, mode 0600; empty: no gossip
	GossipOptional bool     // if gossip cannot start, the node runs without it
	GossipListen   string   // host:port, TCP and UDP; empty: the host of Advertise, port 7946
	GossipJoin     []string // host:port of other nodes' gossip; empty: the hosts of Join, at this node's port

	Version    string       // this node's version, announced to the other nodes
	Revision   *pb.Revision // reported in the status
	Logger     hclog.Logger
	Registerer prometheus.Registerer
}

// SnapshotEntries is the default number of entries between snapshots.
const SnapshotEntries = 100_000

// DialFunc opens a connection, as net.Dialer's DialContext does.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

var validName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

func (c *Config) validateAndSetDefaults() error {
	switch {
	case c.DataDir == "":
		return errors.New("the data directory is missing")
	case !validName.MatchString(c.Name):
		return fmt.Errorf("name %q: use 1 to 63 letters, digits, '.', '_' and '-', beginning with a letter or digit", c.Name)
	case c.Raft == nil || c.DialTLS == nil:
		return errors.New("the Raft listener or the TLS configuration for dialing is missing")
	case c.BootstrapExpect < 0:
		return fmt.Errorf("bootstrap-expect is %d: give the number of nodes that make the cluster", c.BootstrapExpect)
	}
	if err := checkHostPort(c.Advertise); err != nil {
		return fmt.Errorf("advertise address: %w", err)
	}
	for _, a := range c.Join {
		if err := checkHostPort(a); err != nil {
			return fmt.Errorf("join address: %w", err)
		}
	}
	c.setDefaults()
	if c.LogStore != Bolt && c.LogStore != WAL {
		return fmt.Errorf("unknown log store %q: use %s or %s", c.LogStore, Bolt, WAL)
	}
	return nil
}

// setDefaults fills in the settings that are not set. A callback that is nil gets one that does nothing and
// allows everything.
func (c *Config) setDefaults() {
	if c.Profile.Heartbeat == 0 {
		c.Profile = Default
	}
	c.LogStore = cmp.Or(c.LogStore, DefaultLogStore)
	c.SnapshotEntries = cmp.Or(c.SnapshotEntries, SnapshotEntries)
	c.SnapshotBytes = cmp.Or(c.SnapshotBytes, 128<<20)
	c.SnapshotRate = cmp.Or(c.SnapshotRate, 32<<20)
	c.TrailingLogs = cmp.Or(c.TrailingLogs, simulated.TrailingLogs, 10_240)
	c.StoreDeadline = cmp.Or(c.StoreDeadline, 2*time.Second)
	c.ProposeTimeout = cmp.Or(c.ProposeTimeout, timelimit.Commit.At(timelimit.ForHeartbeat(c.Profile.Heartbeat)))
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, _, address string) (net.Conn, error) {
			return dial.Dialer{}.Dial(ctx, address)
		}
	}
	if c.ApplyObserver == nil {
		c.ApplyObserver = func(uint64, []any) {}
	}
	if c.MembersChanged == nil {
		c.MembersChanged = func(context.Context, MemberChange) error { return nil }
	}
	if c.MayVote == nil {
		c.MayVote = func(NodeID) error { return nil }
	}
	if c.RankSuccessor == nil {
		c.RankSuccessor = func(NodeID) int { return 0 }
	}
	if c.Audit == nil {
		c.Audit = func(string, string) {}
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
}

// checkHostPort refuses addresses that other nodes cannot dial.
func checkHostPort(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("%q is not host:port: %w", address, err)
	}
	if host == "" || port == "" || port == "0" {
		return fmt.Errorf("%q needs a host and a port that other nodes can dial", address)
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
		return fmt.Errorf("%q is a wildcard address: give one that other nodes can dial", address)
	}
	return nil
}
