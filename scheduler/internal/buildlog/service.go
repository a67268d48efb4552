package buildlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/network/pace"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// Peers provides connections to the other members.
type Peers interface {
	Conn(member string) (grpc.ClientConnInterface, error) // member is a node id
	Members() []raftnode.Member                           // includes this node
}

// Liveness is what the leader knows about a worker's connection.
type Liveness struct {
	Known     bool          // the worker has been heard since this node became the leader
	Connected bool          // the worker has a session
	Ago       time.Duration // time since the worker was last heard
}

// Config connects the log service to the rest of the node.
type Config struct {
	RoundTrip timelimit.RoundTrip

	Self   raftnode.NodeID
	Store  *state.Store
	Disk   store.Store
	Peers  Peers
	Leader func() (raftnode.Member, bool) // the leader, as far as this node knows
	// WhileLed returns a context that is cancelled when leader no longer leads. See raftnode.Node.
	WhileLed func(ctx context.Context, leader raftnode.NodeID) (context.Context, context.CancelFunc)
	Heard    func(pool, worker string) Liveness // called only on the leader
	Logger   hclog.Logger
	Meter    prometheus.Registerer // may be nil
	Pace     int64                 // Pace is the rate, in bytes a second, at which the leader recopies logs. 0: DefaultPace.
	// HandOver transfers leadership to another node. If it is nil, Raft chooses the node.
	HandOver func(context.Context) error

	RefillLimit *pace.Limiter // limits the rate of copying missing logs to this node
}

// DefaultPace is the default rate, in bytes a second, at which logs are recopied after a node that
// held them is gone.
const DefaultPace = 32 << 20

// Service handles a node's build logs. Run must run on every node, and Lead for each term in
// which the node leads.
type Service struct {
	pb.UnimplementedNodeServiceServer
	Config
	metrics   *metrics
	hub       hub
	intervals intervals
	trouble   trouble
	lacks     shortfall
	failed    chan struct{} // signalled on each failure of the store

	refreshes refreshes
	absences  absences

	restores sync.Mutex    // guards epoch, and changes of guard and stranded
	epoch    uint64        // the state's epoch when dropForeignLogs last ran
	guard    *guardedStore // the same store as Disk
	stranded keySet        // logs that the state knows again, and that are still quarantined

	counting chan struct{} // full while LocateLogs runs

	vouchers atomic.Uint64 // counter for the voucher ids of incoming streams

	mu   sync.Mutex
	term *term // nil: this node does not lead
}

// intervals holds the periods of background work, and related timeouts.
type intervals struct {
	repair time.Duration // between comparisons of holders with members, on the leader
	audit  time.Duration // between audits of the oldest logs, on the leader
	sweep  time.Duration // between sweeps for unwanted logs, on every node
	yield  time.Duration // how long a leader tolerates a failing store
	offer  time.Duration // how long a reader waits for a connected worker to send the rest of a finished log
}

// New returns the service of one node.
func New(c Config) *Service {
	c.Pace = cmp.Or(c.Pace, DefaultPace)
	if c.HandOver == nil {
		c.HandOver = func(ctx context.Context) error { return c.Store.Node().Transfer(ctx, "") }
	}
	s := &Service{
		Config:  c,
		metrics: newMetrics(c.Meter),
		failed:  make(chan struct{}, 1),
		intervals: intervals{
			repair: 5 * time.Second,
			audit:  time.Minute,
			sweep:  10 * time.Minute,
			yield:  2 * time.Second,
			offer:  10 * time.Second,
		},
	}
	s.guard = &guardedStore{Store: c.Disk}
	s.counting = make(chan struct{}, 1)
	s.Disk = s.guard
	s.absences.wake = make(chan struct{}, 1)
	s.refreshes.latest = map[store.Key]*refresh{}
	s.metrics.registerGauges(c.Meter, s)
	return s
}

// currentTerm returns the term in which this node leads, or nil.
func (s *Service) currentTerm() *term {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.term
}

func (s *Service) setTerm(t *term) {
	s.mu.Lock()
	s.term = t
	s.mu.Unlock()
	s.hub.wakeAllReaders() // readers check again which node serves them
}

// keyOf names an attempt's log.
func keyOf(job fsm.JobID, attempt fsm.AttemptNo) store.Key {
	return store.Key{Job: uint64(job), Attempt: uint32(attempt)}
}

// statLog is like the store's Stat, but treats an unknown log as empty.
func (s *Service) statLog(k store.Key) store.Info {
	info, _ := s.Disk.Stat(k)
	return info
}

// hasWholeLog reports whether this node has all of a complete log.
func (s *Service) hasWholeLog(k store.Key, log *pb.LogInfo) bool {
	info := s.statLog(k)
	return info.Complete && !info.Damaged && info.Size == log.GetBytes()
}

// otherVoters returns the ids of the other voters, and the size of a majority.
func (s *Service) otherVoters() (ids []raftnode.NodeID, quorum int) {
	voters := 0
	for _, m := range s.Peers.Members() {
		if !m.Voter {
			continue
		}
		voters++
		if m.ID != s.Self {
			ids = append(ids, m.ID)
		}
	}
	slices.SortFunc(ids, func(a, b raftnode.NodeID) int { return cmp.Compare(a, b) })
	return ids, voters/2 + 1
}

// otherNonvoters returns the other members that are not in voters, and a function that queries them for
// some logs, at most once. They get no new logs, but may have the only copies from their time as voters.
func (s *Service) otherNonvoters(
	ctx context.Context,
	voters []raftnode.NodeID,
	keys []store.Key,
) (ids []raftnode.NodeID, ask func() statuses) {
	for _, m := range s.Peers.Members() {
		if !slices.Contains(voters, m.ID) && m.ID != s.Self {
			ids = append(ids, m.ID)
		}
	}
	return ids, sync.OnceValue(func() statuses { return s.queryLogStatuses(ctx, ids, keys) })
}

func (s *Service) nodeClient(id raftnode.NodeID) (pb.NodeServiceClient, error) {
	conn, err := s.Peers.Conn(string(id))
	if err != nil {
		return nil, err
	}
	return pb.NewNodeServiceClient(conn), nil
}

// nodeName returns a member's name.
func (s *Service) nodeName(id raftnode.NodeID) string {
	for _, m := range s.Peers.Members() {
		if m.ID == id && m.Name != "" {
			return m.Name
		}
	}
	return string(id)
}

// isLogMissing reports whether an error of the store concerns this log alone: it is gone, evicted or
// damaged here, but another node may have it.
func isLogMissing(err error) bool {
	return errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrExpired) || errors.Is(err, store.ErrDamaged)
}

func logName(k store.Key) string {
	return fmt.Sprintf("log of job %d, attempt %d", k.Job, k.Attempt)
}
