//go:build linux

package buildlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/api"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/disk"
	"github.com/weirbuild/weir/scheduler/internal/leader"
	"github.com/weirbuild/weir/scheduler/internal/state"
	"github.com/weirbuild/weir/scheduler/internal/state/statetest"
)

// cluster runs the log services of several nodes over one shared replicated state. The test decides
// which node leads.
type cluster struct {
	t     testing.TB
	store *state.Store
	opts  disk.Options // options for each node's store; Dir is ignored
	alone bool         // leaders do not recopy logs, so only refills copy them

	memory *dialtest.Memory // nil: the nodes listen on loopback

	mu      sync.Mutex
	nodes   map[raftnode.NodeID]*node
	members []raftnode.Member
	leader  raftnode.NodeID
	heard   Liveness
}

// node is one member: its disk, its log service, and a server that others and
// workers reach.
type node struct {
	*Service
	c       *cluster
	id      raftnode.NodeID
	dir     string
	address string
	disk    *disk.Store
	server  *grpc.Server
	hang    chan struct{} // if not nil, ReplicateLogs hangs until it is closed
	reg     *prometheus.Registry
	full    atomic.Bool             // the store refuses all writes
	put     atomic.Pointer[func()]  // called once, after the next write to the store
	mute    atomic.Bool             // the node accepts log reads and never answers them
	misses  atomic.Int32            // how many of the next calls of LogStatus fail
	behind  atomic.Pointer[Service] // if set, this service with an older state answers log reads
	yielded atomic.Int32            // how often the node tried to transfer its leadership

	stop   func() // stops the whole node
	resign func() // ends the node's term; nil if it does not lead
}

func newCluster(t testing.TB, names ...raftnode.NodeID) *cluster { return newClusterOn(t, nil, names) }

func newClusterOn(t testing.TB, memory *dialtest.Memory, names []raftnode.NodeID) *cluster {
	c := &cluster{
		t: t, memory: memory, store: statetest.Start(t, nil), nodes: make(map[raftnode.NodeID]*node),
		heard: Liveness{Known: true, Connected: true},
	}
	for _, id := range names {
		c.start(id, t.TempDir())
	}
	t.Cleanup(func() {
		for _, n := range c.runningNodes() {
			c.kill(n)
		}
	})
	return c
}

func (c *cluster) runningNodes() (all []*node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range c.nodes {
		all = append(all, n)
	}
	return all
}

func (c *cluster) node(id raftnode.NodeID) *node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

func (c *cluster) listen() net.Listener {
	if c.memory != nil {
		return c.memory.Listen()
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(c.t, err)
	return listener
}

// connect returns a connection to a node's address.
func (c *cluster) connect(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	if c.memory != nil {
		options = append(options, grpc.WithContextDialer(c.memory.Dial))
	}
	return grpc.NewClient("passthrough:///"+address, append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
}

// start runs a node and makes it a member.
func (c *cluster) start(id raftnode.NodeID, dir string) *node {
	c.t.Helper()
	opts := c.opts
	opts.Dir = filepath.Join(dir, "logs")
	store, err := disk.Open(opts)
	testenv.Must(c.t, err)
	listener := c.listen()
	n := &node{c: c, id: id, dir: dir, disk: store, address: listener.Addr().String(), reg: prometheus.NewRegistry()}
	peers := &dialed{c: c, conns: make(map[string]*grpc.ClientConn)}
	n.Service = New(Config{
		Self: id, Store: c.store, Disk: &choosy{store, n}, Peers: peers, Meter: n.reg,
		RoundTrip: timelimit.RoundTrip(3 * time.Second), // on a busy machine
		HandOver:  func(context.Context) error { n.yielded.Add(1); return nil },
		Leader:    c.currentLeader, WhileLed: func(ctx context.Context, _ raftnode.NodeID) (context.Context, context.CancelFunc) {
			return context.WithCancel(ctx)
		},
		Heard:  func(string, string) Liveness { return c.liveness() },
		Logger: hclog.New(&hclog.LoggerOptions{Name: string(id), Output: testWriter{c.t}, Level: hclog.Debug}),
	})
	if _, ok := c.t.(*testing.T); ok { // Speed up background work in tests. Benchmarks keep the real intervals.
		n.intervals = intervals{
			repair: 20 * time.Millisecond,
			audit:  50 * time.Millisecond,
			sweep:  300 * time.Millisecond,
			yield:  100 * time.Millisecond,
			offer:  time.Minute,
		}
		if c.alone {
			n.intervals.repair = time.Hour
		}
	}
	n.server = grpc.NewServer(grpc.StreamInterceptor(func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		return api.Status(next(srv, s))
	}))
	face := &face{n: n}
	pb.RegisterNodeServiceServer(n.server, face)
	pb.RegisterJobServiceServer(n.server, face)
	pb.RegisterWorkerServiceServer(n.server, face)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	c.mu.Lock() // Hold the lock so that the node sees the member list only after it has been added.
	defer c.mu.Unlock()
	wg.Go(func() { n.server.Serve(listener) })
	wg.Go(func() { n.Run(ctx) })
	wg.Go(func() { store.Run(ctx) })
	n.stop = func() {
		cancel()
		n.server.Stop()
		wg.Wait()
		peers.close()
		if err := store.Close(); err != nil {
			c.t.Errorf("close the store of %s: %v", id, err)
		}
	}
	c.nodes[id] = n
	c.members = slices.DeleteFunc(c.members, func(m raftnode.Member) bool { return m.ID == id })
	c.members = append(c.members, raftnode.Member{Peer: raftnode.Peer{ID: id, Name: string(id), Address: n.address}, Voter: true})
	return n
}

// kill stops a node, which stays a member.
func (c *cluster) kill(n *node) {
	if n.resign != nil {
		c.mu.Lock()
		c.leader = ""
		c.mu.Unlock()
		n.resign()
	}
	n.stop()
	c.mu.Lock()
	delete(c.nodes, n.id)
	c.mu.Unlock()
}

// remove takes a dead node out of the membership.
func (c *cluster) remove(id raftnode.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = slices.DeleteFunc(c.members, func(m raftnode.Member) bool { return m.ID == id })
}

// makeLeader makes a node the leader, in place of the present one.
func (c *cluster) makeLeader(id raftnode.NodeID) *node {
	if old := c.node(c.leaderID()); old != nil && old.resign != nil {
		old.resign()
	}
	n := c.node(id)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := n.Lead(ctx); err != nil {
			c.t.Errorf("%s leads: %v", id, err)
		}
	})
	n.resign = func() { cancel(); wg.Wait(); n.resign = nil }
	for n.currentTerm() == nil {
		retry.Sleep(context.Background(), time.Millisecond)
	}
	c.mu.Lock()
	c.leader = id
	c.mu.Unlock()
	return n
}

func (c *cluster) leaderID() raftnode.NodeID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leader
}

func (c *cluster) currentLeader() (raftnode.Member, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.members {
		if m.ID == c.leader {
			return m, true
		}
	}
	return raftnode.Member{}, false
}

func (c *cluster) liveness() Liveness {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heard
}

func (c *cluster) setLiveness(l Liveness) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard = l
}

// dialed is a node's connections to the members.
type dialed struct {
	c     *cluster
	mu    sync.Mutex
	conns map[string]*grpc.ClientConn
}

func (d *dialed) Members() []raftnode.Member {
	d.c.mu.Lock()
	defer d.c.mu.Unlock()
	return slices.Clone(d.c.members)
}

func (d *dialed) Conn(id string) (grpc.ClientConnInterface, error) {
	for _, m := range d.Members() {
		if string(m.ID) != id {
			continue
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		if conn := d.conns[m.Address]; conn != nil {
			return conn, nil
		}
		conn, err := d.c.connect(m.Address,
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, MaxDelay: 100 * time.Millisecond, Multiplier: 1.5},
				MinConnectTimeout: 30 * time.Second, // otherwise a handshake gets only as long as the back-off
			}))
		if err == nil {
			d.conns[m.Address] = conn
		}
		return conn, err
	}
	return nil, fmt.Errorf("%s is no member", id)
}

func (d *dialed) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, conn := range d.conns {
		conn.Close()
	}
}

// face implements a test node's gRPC services.
type face struct {
	pb.UnimplementedJobServiceServer
	pb.UnimplementedWorkerServiceServer
	pb.UnimplementedNodeServiceServer
	n *node
}

func (f *face) ReadLog(req *pb.ReadLogRequest, stream grpc.ServerStreamingServer[pb.LogData]) error {
	if f.n.mute.Load() {
		<-stream.Context().Done()
		return stream.Context().Err()
	}
	return api.Status(cmp.Or(f.n.behind.Load(), f.n.Service).Read(stream.Context(), req, stream.Send))
}

func (f *face) LogStatus(ctx context.Context, req *pb.LogStatusRequest) (*pb.LogStatusReply, error) {
	if f.n.misses.Add(-1) >= 0 {
		return nil, errors.New("missed")
	}
	return f.n.Service.LogStatus(ctx, req)
}

func (f *face) ReplicateLogs(stream grpc.BidiStreamingServer[pb.LogReplicas, pb.LogReplicaAcks]) error {
	if hang := f.n.hang; hang != nil {
		select {
		case <-hang:
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
	return f.n.Service.ReplicateLogs(stream)
}

func (f *face) ShipLogs(stream grpc.BidiStreamingServer[pb.LogUp, pb.LogDown]) error {
	up, err := stream.Recv()
	if err != nil {
		return err
	}
	return f.n.Ship(stream, up.Hello, leader.Caller{})
}

// read returns a log as the node sends it, and the last message. It accepts packed data.
func (n *node) read(ctx context.Context, req *pb.ReadLogRequest) (data string, last *pb.LogData, err error) {
	at := req.Offset
	req.Packed = true
	err = n.Read(ctx, req, func(d *pb.LogData) error {
		if at >= 0 && d.Offset != at {
			return fmt.Errorf("data at %d, want %d", d.Offset, at)
		}
		piece, err := unpackedData(d)
		if err != nil {
			return err
		}
		data += string(piece)
		at = d.Offset + int64(len(piece))
		last = d
		return nil
	})
	return data, last, err
}

// unpackedData returns the log bytes in a message, decompressed if necessary.
func unpackedData(d *pb.LogData) ([]byte, error) {
	if len(d.Packed) == 0 {
		return d.Data, nil
	}
	return logpack.Unpack(nil, d.Packed)
}

// readComplete fails the test unless the node sends all of a log.
func (n *node) readComplete(job fsm.JobID, attempt fsm.AttemptNo, want string) {
	n.c.t.Helper()
	got, last, err := n.read(context.Background(), &pb.ReadLogRequest{Job: uint64(job), Attempt: uint32(attempt)})
	switch {
	case err != nil:
		n.c.t.Errorf("%s reads job %d: %v", n.id, job, err)
	case got != want:
		n.c.t.Errorf("%s reads job %d: %d bytes, want %d, or others", n.id, job, len(got), len(want))
	case !last.GetComplete():
		n.c.t.Errorf("%s reads job %d: not complete: %v", n.id, job, last)
	}
}

// testWriter sends the services' log output to the test's output.
type testWriter struct{ t testing.TB }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Helper()
	fmt.Fprintf(w.t.Output(), "%s", p)
	return len(p), nil
}

// storedLog returns the bytes of a log in the node's own store.
func (n *node) storedLog(k store.Key) string {
	data, err := io.ReadAll(io.NewSectionReader(readerAt(func(p []byte, off int64) (int, error) {
		return n.disk.ReadAt(k, p, off)
	}), 0, 1<<40))
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		n.c.t.Errorf("read the store of %s: %v", n.id, err)
	}
	return string(data)
}

type readerAt func(p []byte, off int64) (int, error)

func (f readerAt) ReadAt(p []byte, off int64) (int, error) { return f(p, off) }

// counterValue returns the current value of a counter.
func counterValue(c prometheus.Counter) float64 {
	var m dto.Metric
	if err := c.Write(&m); err != nil {
		panic(err)
	}
	return m.GetCounter().GetValue()
}

// findRunningNode returns the node with this id, or nil if it is not running.
func (c *cluster) findRunningNode(id string) *node { return c.node(raftnode.NodeID(id)) }
