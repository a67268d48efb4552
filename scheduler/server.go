package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/weirbuild/weir/internal/network/pace"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/api"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/autopilot"
	"github.com/weirbuild/weir/scheduler/internal/buildlog"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/disk"
	"github.com/weirbuild/weir/scheduler/internal/files"
	"github.com/weirbuild/weir/scheduler/internal/leader"
	"github.com/weirbuild/weir/scheduler/internal/peers"
	"github.com/weirbuild/weir/scheduler/internal/recentlog"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// drainTimeout is how long calls in progress may take when the node stops.
const drainTimeout = 3 * time.Second

// Run runs a node until ctx ends. Then it transfers its leadership, lets calls in
// progress end, and stops.
func Run(ctx context.Context, cfg Config, logger hclog.Logger) error {
	s, err := Open(cfg, logger, Hooks{})
	if err != nil {
		return err
	}
	return s.Run(ctx)
}

// Hooks let a test replace a node's connections, disk and clock. The zero value uses the real
// ones.
type Hooks struct {
	Listen func(address string) (net.Listener, error) // opens the node's port
	Dial   raftnode.DialFunc                          // dials other nodes
	Faults *raftnode.Faults                           // injects disk faults
	Level  uint32                                     // the feature level of an older release that this node imitates; 0: its own
	Wall   func() time.Time                           // this machine's wall clock
	Now    func() time.Time                           // the clock that measures how long clients are away

	IssuerTransport http.RoundTripper // fetches the keys of the issuers of identity tokens

	HashEvery  time.Duration // interval of the state hashes that nodes compare
	SweepEvery time.Duration // interval of the search for expired files

	FilesDiskBytes int64 // simulate a disk of this size with only the stored files; 0: use the real disk
	LogBudgetBytes int64 // replaces --log-budget, and may be far below its minimum
}

// refillRate limits the bytes per second at which a node copies missing logs and files, both
// together. It leaves room for Raft on a gigabit network.
const refillRate = 80 << 20

// Server is one node of a cluster. Create it with Open, and then call Run.
type Server struct {
	cfg      Config
	hooks    Hooks
	log      hclog.Logger
	registry *prometheus.Registry

	tls    *mtls.Node
	port   net.Listener
	mux    *raftnode.Mux
	store  *state.Store
	disk   *disk.Store
	peers  *peers.Set
	bulk   *peers.Set // separate connections for transferring stored files
	guard  *auth.Guard
	leader *leader.Leader
	logs   *buildlog.Service
	files  *files.Service
	api    *api.Server
	pilot  *autopilot.Pilot
	grpc   *grpc.Server
	clocks *clocks
	same   *stateComparer
	expiry *expiryMonitor
	space  *diskMonitor
	recent *recentlog.Log
	web    *web

	stopping chan struct{} // closed when the node stops serving
}

// Open checks the configuration, and opens the node's port and everything that it keeps on
// disk. It makes no connections.
func Open(cfg Config, logger hclog.Logger, hooks Hooks) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("check configuration:\n%w", err)
	}
	s := &Server{cfg: cfg, hooks: hooks, log: logger, registry: newRegistry(), stopping: make(chan struct{}),
		recent: recentlog.New(hclog.LevelFromString(cfg.LogLevel))}
	if l, ok := logger.(hclog.InterceptLogger); ok {
		l.RegisterSink(s.recent)
	}
	for _, open := range []func() error{s.openIdentity, s.openPort, s.openState, s.openLogStore, s.wireServices} {
		if err := open(); err != nil {
			if errors.Is(err, fs.ErrPermission) {
				err = &raftnode.ConfigError{Err: err}
			}
			return nil, errors.Join(err, s.close())
		}
	}
	return s, nil
}

func (s *Server) openIdentity() (err error) {
	if s.tls, err = mtls.LoadCheckedNode(s.cfg.tlsFiles(), s.log.Named("tls"), s.cfg.checkCertificate); err != nil {
		if e, ok := errors.AsType[*mtls.Error](err); ok && (e.Problem == mtls.Expired || e.Problem == mtls.NotYetValid) {
			return err // Not a ConfigError: correcting the clock or renewing the certificate is enough.
		}
		return &raftnode.ConfigError{Err: err}
	}
	s.cfg.Name = mtls.NodeName(s.tls.Certificate()) // Validate has checked that a configured name is the same
	if err := os.MkdirAll(s.cfg.DataDir, 0o700); err != nil {
		return fmt.Errorf("make data directory: %w", err)
	}
	return nil
}

func (s *Server) openPort() error {
	listen := s.hooks.Listen
	if listen == nil {
		listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	port, err := listen(s.cfg.Listen)
	if err != nil {
		return fmt.Errorf("listen for clients, workers and nodes (--listen): %w", err)
	}
	s.port = port
	s.mux = raftnode.NewMux(port, s.tls.ServerConfig(), s.log.Named("port"), s.auditRefusedConnection)
	return nil
}

// auditRefusedConnection records a refused connection in the audit.
func (s *Server) auditRefusedConnection(remote, what string) { s.guard.Alert(remote, what) }

// openState opens the Raft node, from which all services are built. Raft calls some of those
// services back, but only once Run has started it.
func (s *Server) openState() (err error) {
	profile, err := raftnode.ProfileByName(s.cfg.Profile)
	if err != nil {
		return err
	}
	s.store, err = state.Open(raftnode.Config{
		DataDir: s.cfg.DataDir, Name: s.cfg.Name, Advertise: s.cfg.advertisedAddress(),
		BootstrapExpect: s.cfg.BootstrapExpect, Join: s.cfg.Join,
		GossipKeyFile: s.cfg.gossipKey(), GossipOptional: s.cfg.GossipKeyFile == "", GossipListen: s.cfg.GossipListen,
		Profile: profile, LogStore: s.cfg.LogStore, SnapshotEntries: s.cfg.SnapshotEntries,
		Raft: s.mux.Raft(), DialTLS: s.tls.ClientConfig, Dial: s.hooks.Dial, Faults: s.hooks.Faults,
		Audit:          s.auditRefusedConnection,
		KeptConn:       func(address string) (grpc.ClientConnInterface, error) { return s.peers.Conn(address) },
		MayVote:        func(id raftnode.NodeID) error { return s.pilot.MayVote(id) },
		RankSuccessor:  func(id raftnode.NodeID) int { return s.pilot.RankSuccessor(id) },
		Unreadable:     s.unreadableDataHandler(),
		MembersChanged: func(ctx context.Context, c raftnode.MemberChange) error { return s.api.MembersChanged(ctx, c) },
		Version:        s.cfg.Version, Revision: s.cfg.Revision, Logger: s.log.Named("raft"), Registerer: s.registry,
	})
	if err == nil && s.hooks.HashEvery > 0 {
		s.store.SetHashInterval(s.hooks.HashEvery)
	}
	return err
}

// logsDir is the subdirectory of the data directory that holds the build logs.
const logsDir = "logs"

// unreadableDataHandler returns the function to call when this program is too old for the node's data.
func (s *Server) unreadableDataHandler() func(error) {
	if s.cfg.Unreadable == nil {
		return nil
	}
	return func(err error) {
		s.cfg.Unreadable(fmt.Errorf("run node %s: %w", s.cfg.Name, dataformat.Explain(s.cfg.DataDir, err)))
	}
}

func (s *Server) logBudgetBytes() int64 {
	return cmp.Or(s.hooks.LogBudgetBytes, int64(s.cfg.LogBudget))
}

func (s *Server) openLogStore() (err error) {
	s.disk, err = disk.Open(disk.Options{
		Dir: filepath.Join(s.cfg.DataDir, logsDir), BudgetBytes: s.logBudgetBytes(), SegmentBytes: s.hooks.LogBudgetBytes / 8,
		Logger: s.log.Named("logstore"), Registerer: s.registry,
	})
	if _, newer := errors.AsType[*disk.NewerError](err); newer {
		return dataformat.Explain(s.cfg.DataDir, err)
	}
	return err
}

// wireServices makes the services, each after those that it is built from.
func (s *Server) wireServices() error {
	refillLimit := &pace.Limiter{BytesPerSecond: refillRate}
	s.wirePeersAndGuard()
	if err := s.wireFiles(refillLimit); err != nil {
		return err
	}
	s.wireLeader()
	s.wireLogs(refillLimit)
	s.wireMonitors()
	s.wireAPI()
	// The logs and the API are built from the leader, which also calls them.
	s.leader.SetCallbacks(s.logs.NoteArrival, s.api.AwaitsGateway)
	return s.openWeb()
}

func (s *Server) wirePeersAndGuard() {
	node := s.store.Node()
	roundTrip := s.store.RoundTrip()
	cluster := func() string { return string(node.ClusterID()) }
	s.peers = peers.New(peers.Config{
		Credentials: s.tls.Dialing(), Cluster: cluster, Members: node.Members, Dial: contextDialer(s.hooks.Dial), RoundTrip: roundTrip,
	})
	s.guard = auth.New(auth.Config{
		State:     s.store,
		CatchUp:   s.store.CatchUp,
		Leads:     s.Leads,
		Cluster:   cluster,
		Name:      s.cfg.Name,
		Version:   s.cfg.Version,
		RoundTrip: roundTrip,
		Empty: func() bool {
			return node.Status().LastIndex == 0
		},
		Why:    func() string { return node.Status().Why },
		Unfit:  node.Unfit,
		Logger: s.log,
	})
}

// FilesDir is the subdirectory of the data directory that holds artifacts, uploaded sources and
// saved caches.
const FilesDir = "files"

func (s *Server) wireFiles(refillLimit *pace.Limiter) error {
	bucket, err := s.cfg.openBucket()
	if err != nil {
		return &raftnode.ConfigError{Err: err}
	}
	s.bulk = peers.New(s.peers.Config)
	s.files = files.New(files.Config{
		Name: s.cfg.Name, Dir: filepath.Join(s.cfg.DataDir, FilesDir), Budget: int64(s.cfg.FilesBudget), Bucket: bucket,
		Store: s.store, Peers: s.peers, Bulk: s.bulk, Confirm: s.guard.Confirm, RoundTrip: s.store.RoundTrip(),
		RefillLimit: refillLimit, SweepInterval: s.hooks.SweepEvery, DiskBytes: s.hooks.FilesDiskBytes,
		Logger: s.log.Named("files"), Registerer: s.registry,
	})
	return nil
}

func (s *Server) wireLeader() {
	config := leader.Timings(s.timingProfile())
	config.AwaitedFiles = s.files.Awaited
	config.IsLost = s.files.IsLost
	s.leader = leader.New(config, s.store, s.log.Named("lead"), s.registry)
}

func (s *Server) wireLogs(refillLimit *pace.Limiter) {
	node := s.store.Node()
	roundTrip := s.store.RoundTrip()
	s.logs = buildlog.New(buildlog.Config{
		Self: node.ID(), Store: s.store, Disk: s.disk, Peers: s.peers, Leader: s.leaderAsMember, WhileLed: node.WhileLed, Heard: s.workerLiveness,
		RoundTrip: roundTrip, RefillLimit: refillLimit, Logger: s.log.Named("logs"), Meter: s.registry,
	})
}

func (s *Server) wireMonitors() {
	s.clocks = newClocks(s.peers, s.cfg.Name, s.wallTime, s.store, s.log.Named("clocks"), s.registry)
	s.same = newStateComparer(s.peers, s.store, s.cfg.Name, s.evictCallers, s.log.Named("state"), s.registry)
	s.space = &diskMonitor{dir: s.cfg.DataDir, log: s.log.Named("disk"), onLogRoom: s.logs.NoteRoom}
	watchBackup(s.registry, s.store)
	s.expiry = newExpiryMonitor(s.tls, s.log.Named("tls"), s.registry)
}

// wireAPI makes the API together with autopilot, since each asks the other about the members.
func (s *Server) wireAPI() {
	node := s.store.Node()
	roundTrip := s.store.RoundTrip()
	timings := leader.Timings(s.timingProfile())
	survey := &api.Survey{
		Name:      s.cfg.Name,
		Self:      func() string { return describeNodeState(node.Status()) },
		Disk:      func() string { return node.Status().Disk },
		Peers:     s.peers,
		RoundTrip: roundTrip,
	}
	forwarder := &api.Forwarder{
		Name:      s.cfg.Name,
		Leads:     s.Leads,
		Status:    node.Status,
		Leader:    node.Leader,
		Verify:    node.Verify,
		WhileLed:  node.WhileLed,
		Peers:     s.peers,
		Guard:     s.guard,
		Survey:    survey,
		Stopping:  s.stopping,
		RoundTrip: roundTrip,
	}
	s.pilot = autopilot.New(autopilot.Config{Store: s.store, Heartbeat: s.timingProfile().Heartbeat, Status: s.statusOf,
		ObjectToRemoval: s.objectToRemoval, Logger: s.log.Named("autopilot")})
	s.api = api.New(api.Config{
		Name:       s.cfg.Name,
		Version:    s.cfg.Version,
		Store:      s.store,
		Leader:     s.leader,
		Logs:       s.logs,
		Files:      s.files,
		Guard:      s.guard,
		Forwarder:  forwarder,
		Membership: api.Membership(node, self{s}, s.pilot),
		LeaseTTL:   timings.TTL,
		Pins:       s.caPins,
		Registerer: s.registry,
		Now:        s.hooks.Now,

		IssuerTransport: s.hooks.IssuerTransport,

		CompareClocks: func(ctx context.Context) bool { return s.clocks.compareWithVoters(ctx, timelimit.Status.At(roundTrip)) },
	})
	s.grpc = grpc.NewServer(s.api.Options()...)
	s.api.Register(s.grpc)
	s.registry.MustRegister(&zoneMetric{server: s})
}

// evictCallers ends the streams that clients and workers have open here, so that they move to another node.
func (s *Server) evictCallers(why string) {
	s.guard.EndAll(fmt.Errorf("node %s does not serve: %w: %s", s.cfg.Name, raftnode.ErrClosed, why))
}

// wallTime returns the time of this machine's clock.
func (s *Server) wallTime() time.Time {
	if s.hooks.Wall != nil {
		return s.hooks.Wall()
	}
	return time.Now()
}

func (s *Server) leaderAsMember() (raftnode.Member, bool) {
	p, ok := s.store.Node().Leader()
	return raftnode.Member{Peer: p, Leader: ok}, ok
}

func (s *Server) timingProfile() raftnode.Profile {
	p, err := raftnode.ProfileByName(s.cfg.Profile)
	if err != nil { // Validate has checked it
		return raftnode.Default
	}
	return p
}

// workerLiveness returns what the leader knows about a worker's connection, for readers of its log.
func (s *Server) workerLiveness(pool, worker string) buildlog.Liveness {
	if w := s.leader.Worker(pool, worker); w != nil {
		return buildlog.Liveness{
			Known:     w.Connected || w.LastHeardMsAgo > 0,
			Connected: w.Connected,
			Ago:       time.Duration(w.LastHeardMsAgo) * time.Millisecond,
		}
	}
	return buildlog.Liveness{}
}

func (s *Server) caPins() []string {
	var all []string
	for _, p := range s.tls.Pins() {
		all = append(all, p.String())
	}
	return all
}

func contextDialer(dial raftnode.DialFunc) func(context.Context, string) (net.Conn, error) {
	if dial == nil {
		return nil
	}
	return func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) }
}

// describeNodeState returns a node's state in a few words.
func describeNodeState(st raftnode.Status) string {
	text := fmt.Sprintf("%s in term %d", st.State, st.Term)
	if st.Leader.Name != "" {
		text += ", follows " + st.Leader.Name
	}
	if st.Why != "" {
		text += ", " + st.Why
	}
	return text
}

// close releases what Open opened, for a server that will not run.
func (s *Server) close() error {
	var errs []error
	if s.store != nil {
		errs = append(errs, s.store.Node().Close())
	}
	if s.port != nil {
		errs = append(errs, s.port.Close())
	}
	return errors.Join(append(errs, s.closeSharedResources())...)
}

// closeSharedResources closes what the parts of the server share.
func (s *Server) closeSharedResources() error {
	var errs []error
	if l, ok := s.log.(hclog.InterceptLogger); ok {
		l.DeregisterSink(s.recent)
	}
	if s.peers != nil {
		errs = append(errs, s.peers.Close())
	}
	if s.bulk != nil {
		errs = append(errs, s.bulk.Close())
	}
	if s.disk != nil {
		errs = append(errs, s.disk.Close())
	}
	return errors.Join(errs...)
}

// Store is the node's replicated state.
func (s *Server) Store() *state.Store { return s.store }

// Leads reports whether this node is the leader.
func (s *Server) Leads() bool { _, ok := s.store.Leading(); return ok }

// HTTPAddress is where the node serves monitoring, or "" if it does not.
func (s *Server) HTTPAddress() string { return s.web.listenAddress() }
