package leader

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// Config sets how long the leader waits for workers. Zero values mean those of raftnode's
// default profile.
type Config struct {
	LeaseTTL     time.Duration // for pools that set no TTL; default 15 s
	Election     time.Duration // the election timeout, added to the TTL after an election; default 500 ms
	ReconnectMax time.Duration // longest back-off of a reconnecting worker; default 1 s
	Arrived      func(Arrival) // called when a worker begins a session, or a grant is withheld; must not block; may be nil

	// AwaitedFiles returns the ids of the bundles that are temporarily unavailable, each with the
	// reason. IsLost reports whether a bundle is known to be lost. The functions must not block,
	// and may be nil.
	AwaitedFiles func() map[string]string
	IsLost       func(bundle string) bool

	watchdogInterval time.Duration // default 1 s; tests use a shorter one

	// AwaitsGateway reports whether a job must not start because its gateway is away. It must not
	// block, and may be nil.
	AwaitsGateway func(*fsm.Job) bool
}

// Arrival says which leases a worker knew when its session began. For a grant that is withheld later, it has
// only Holder and Disowned.
type Arrival struct {
	Holder       *pb.Holder
	At           int64         // the state's time
	HighestLease fsm.LeaseID   // the highest lease that the worker has recorded
	Disowned     []fsm.LeaseID // running leases above HighestLease that will not be sent again
}

// Timings returns the configuration for a raftnode profile.
func Timings(p raftnode.Profile) Config {
	c := Config{Election: p.Election, ReconnectMax: time.Second}
	switch p.Name {
	case raftnode.Local.Name:
		c.LeaseTTL = 4 * time.Second // covers three elections with reconnects
		c.ReconnectMax = 500 * time.Millisecond
	case raftnode.WAN.Name:
		c.LeaseTTL = 30 * time.Second
	default:
		c.LeaseTTL = 15 * time.Second
	}
	return c
}

func (c Config) withDefaults() Config {
	c.LeaseTTL = cmp.Or(c.LeaseTTL, 15*time.Second)
	c.Election = cmp.Or(c.Election, 500*time.Millisecond)
	c.ReconnectMax = cmp.Or(c.ReconnectMax, time.Second)
	c.watchdogInterval = cmp.Or(c.watchdogInterval, time.Second)
	if c.AwaitedFiles == nil {
		c.AwaitedFiles = func() map[string]string { return nil }
	}
	if c.IsLost == nil {
		c.IsLost = func(string) bool { return false }
	}
	return c
}

// SessionStream is a worker's control stream. Send and Recv return once Context has
// ended.
type SessionStream interface {
	Context() context.Context
	Send(*pb.NodeMessage) error
	Recv() (*pb.WorkerMessage, error)
}

// Caller identifies who opened a session.
type Caller struct {
	CapabilityID string
	Remote       string
	RelayedBy    string // the node that relays the session; empty: the worker is connected directly
	Cluster      string // the id by which the worker knows the cluster; empty: it knows none yet
}

// Leader does the leader's work on one node while that node leads. Its methods may be called at
// any time; they return an error if the node does not lead.
type Leader struct {
	config  Config
	store   *state.Store
	log     hclog.Logger
	metrics *metrics

	mu             sync.Mutex
	term           *term         // nil: not leading
	termChanged    chan struct{} // closed and replaced when term is
	artifactLosses []fsm.LeaseID // leases whose reports named artifacts that the cluster lacks
}

// New returns a Leader that does not lead yet.
func New(cfg Config, store *state.Store, logger hclog.Logger, reg prometheus.Registerer) *Leader {
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	l := &Leader{config: cfg.withDefaults(), store: store, log: logger, metrics: newMetrics(reg), termChanged: make(chan struct{})}
	l.metrics.registerGauges(l)
	return l
}

// SetCallbacks sets Config.Arrived and Config.AwaitsGateway, for services that are built from the
// Leader. Call it before any other method.
func (l *Leader) SetCallbacks(arrived func(Arrival), awaitsGateway func(*fsm.Job) bool) {
	l.config.Arrived = arrived
	l.config.AwaitsGateway = awaitsGateway
}

// Run does the leader's work for one term, until its context ends. It returns once every
// session of the term has ended.
func (l *Leader) Run(leadership context.Context) error {
	t := newTerm(l, leadership)
	l.metrics.terms.Inc()
	l.setTerm(t)
	defer l.setTerm(nil)
	if err := t.run(); err != nil && leadership.Err() == nil {
		return fmt.Errorf("lead: %w", err)
	}
	return nil
}

func (l *Leader) setTerm(t *term) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.term = t
	close(l.termChanged)
	l.termChanged = make(chan struct{})
}

// AwaitTermAfter returns once this node leads a later term than the given one. A majority has then stored an
// entry of that term, so no earlier leader can commit again.
func (l *Leader) AwaitTermAfter(ctx context.Context, number uint64) error {
	for {
		l.mu.Lock()
		t := l.term
		changed := l.termChanged
		l.mu.Unlock()
		if t != nil && t.number > number {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// currentTerm returns the term, or ErrNotLeader.
func (l *Leader) currentTerm() (*term, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term == nil || l.term.leadership.Err() != nil {
		return nil, fmt.Errorf("%w: its workers have moved to another node", raftnode.ErrNotLeader)
	}
	if l.term.isStuck() { // the caller might wait for the term's lock for ever
		return nil, fmt.Errorf("%w: %s", raftnode.ErrNotLeader, stuckReason)
	}
	return l.term, nil
}

// Serve serves a worker's session until it ends, and returns the reason. hello is the
// stream's first message, which the caller has received and authorized.
func (l *Leader) Serve(stream SessionStream, hello *pb.WorkerHello, by Caller) error {
	t, err := l.currentTerm()
	if err != nil {
		return err
	}
	return t.serveSession(stream, hello, by)
}

// Suggest names the worker that can start a client's new job at once, if there is one and no
// earlier job could take the slot. The grant can then be part of the submit's own command. The
// worker's slots stay taken until release is called. The caller must call it once the outcome of
// the submit is known, even if no worker was named. rerunOf is the job that the new one repeats, or 0.
func (l *Leader) Suggest(pool, client string, spec *pb.JobSpec, rerunOf fsm.JobID) (worker string, release func(granted bool)) {
	t, err := l.currentTerm()
	if err != nil {
		return "", func(bool) {}
	}
	return t.suggestWorker(pool, client, spec, rerunOf)
}

// Workers lists the workers of a pool, or of all pools if pool is empty. Only the leader fills in
// whether they are connected and what they are doing.
func (l *Leader) Workers(pool string) []*pb.Worker {
	var list []*pb.Worker
	l.store.View(func(s *fsm.State) {
		for w := range s.Workers(pool) {
			list = append(list, fsm.WorkerPB(w))
		}
	})
	if t, err := l.currentTerm(); err == nil {
		t.addLiveStatus(list)
	}
	return list
}

// Worker returns one entry of Workers, or nil.
func (l *Leader) Worker(pool, name string) (found *pb.Worker) {
	l.store.View(func(s *fsm.State) {
		if w, ok := s.Worker(pool, name); ok {
			found = fsm.WorkerPB(w)
		}
	})
	if t, err := l.currentTerm(); err == nil && found != nil {
		t.addLiveStatus([]*pb.Worker{found})
	}
	return found
}

// AwaitPlanner returns once the planners have seen every command that this node had applied at the
// call. Until then Explain, ShowPool, ShowWorker and Workers may describe an earlier state.
func (l *Leader) AwaitPlanner(ctx context.Context) error {
	t, err := l.currentTerm()
	if err != nil {
		return err
	}
	caughtUp := make(chan struct{})
	t.results.add(proposalResult{caughtUp: caughtUp})
	select {
	case <-caughtUp:
		return nil
	case <-t.leadership.Done():
		return errLeadershipLost
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Explain says why a job waits, or where it runs, and how many jobs are ahead of
// it. For an unknown job the error is a *fsm.Refusal.
func (l *Leader) Explain(id fsm.JobID) (*pb.ExplainReply, error) {
	t, err := l.currentTerm()
	if err != nil {
		return nil, err
	}
	return t.explainJob(id)
}

// Why returns the first line of Explain for a waiting job, for callers that poll. They share one scan
// of the pool's workers, made no earlier than since.
func (l *Leader) Why(id fsm.JobID, since time.Time) (ahead int, why string, err error) {
	t, err := l.currentTerm()
	if err != nil {
		return 0, "", err
	}
	return t.waitReason(id, since)
}

// CapabilityRevoked ends the sessions that were opened with a capability, and
// their leases, at once.
func (l *Leader) CapabilityRevoked(id string) {
	if t, err := l.currentTerm(); err == nil {
		t.handleRevocation(id)
	}
}
