package session

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/simulated"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Config describes the worker to the cluster.
type Config struct {
	Capability  capability.Capability
	Pool        string
	Name        string
	InstanceKey []byte // secret that proves the worker's name
	Slots       uint32
	ExtraSlots  uint32
	HandsBack   bool // the worker kills its jobs when it is told to stop
	Labels      []*pb.Label
	Kinds       []string             // job kinds that the worker runs; see package jobkind
	Features    []string             // job features that it supports; see package jobkind
	Missing     []*pb.MissingFeature // job features that it cannot enforce
	Isolation   *pb.ClientIsolation
	Resources   *pb.WorkerResources
	Keys        []string // ids of the pool's keys that the worker has
	Version     string
	Revision    *pb.Revision
	Level       uint32   // the feature level of this binary
	Addresses   []string // from earlier sessions, in addition to the capability's
	ClusterID   string   // "" until the first welcome
	Proxy       *url.URL // an HTTP proxy for all connections; nil: none

	// Dials limits the number of concurrent dials across all sessions of one process. If it is nil,
	// there is no limit.
	Dials *DialLimit

	// Disk returns the disk space to report with a heartbeat. It must not block. If Disk is nil, no
	// disk space is reported.
	Disk func() *pb.Disk
	// Sending returns Heartbeat.sending_artifacts. It must not block, and may be nil.
	Sending func() []uint64
	// AwaitedServers returns Heartbeat.awaited_servers. It must not block, and may be nil.
	AwaitedServers func() []string
	// Move gives back the jobs of NodeMessage.moves. It must not block. It is nil if the worker moves no
	// jobs, and ignores Grant.server_waits.
	Move func(leases []uint64)
	// Exited returns the leases for WorkerHello.exited. It must not block, and may be nil.
	Exited func() []uint64
	// ShortestRenewalTimeout returns the lowest Grant.leash_ms of the running attempts, or 0 if none has
	// one. It must not block, and may be nil.
	ShortestRenewalTimeout func() time.Duration
	// LostJournal returns WorkerHello.lost_journal. It must not block, and may be nil.
	LostJournal func() bool

	// Page returns the gzipped metrics page with the given name. If Page is nil, the worker serves
	// no metrics pages.
	Page func(ctx context.Context, name string) ([]byte, error)

	// IsAlive is asked when another process wants this worker's name, and may block. If IsAlive is nil,
	// the worker always answers the leader's probe.
	IsAlive func(context.Context) bool

	// Console is called with the ticket of a client that wants to attach to a job. It must not
	// block. If Console is nil, such requests are ignored.
	Console func(ticket string)

	// FreeCleared is called with caches that were cleared in the pool. It must not block, and may be nil.
	FreeCleared func([]*pb.ClearedCache)

	// Update is called when the cluster wants this process to update itself. It must not block. If
	// Update is nil, the worker does not accept updates.
	Update      func()
	UpdateError string // why the last update failed, before this process started
}

// Session keeps one worker connected to the cluster.
type Session struct {
	cfg      Config
	dialer   dial.Dialer
	host     Host
	log      hclog.Logger
	metrics  *metrics
	boot     string // random id of this start of the process
	out      *outbox
	links    links
	identity *identity
	timing   timing
	renewed  renewals

	forgotten chan struct{} // closed once the cluster has forgotten the worker

	// Only Run's goroutine uses the following fields.
	route      *route // nil while a receiver has it
	race       *race  // the connection attempts since the last session; nil during a session
	last       lastLeader
	backoff    backoff
	spread     reconnectSpread // when the worker may dial, so that not all workers dial at once
	fatal      fatalRefusals
	refusals   int // consecutive persistent refusals
	logLimiter logLimiter
	conns      connSet // nil while a spareConnKeeper has it
	cluster    string

	isForgotten    bool
	isLeaderTooOld bool // the last welcome had a feature level below release.BaseLevel
}

// New creates a session, which Run starts.
func New(cfg Config, host Host, log hclog.Logger, reg prometheus.Registerer) *Session {
	dialer := newDialer(cfg.Proxy)
	dialer.Connect = simulated.DialerOf(cfg.Name)
	return &Session{
		cfg:      cfg,
		dialer:   dialer,
		host:     host,
		log:      log,
		metrics:  newMetrics(reg),
		boot:     rand.Text(),
		out:      newOutbox(),
		timing:   defaultTiming,
		identity: newIdentity(cfg.Capability, cfg.Keys),
		links:    links{changed: make(chan struct{})},
		route:    newRoute(cfg.Capability.Addrs(), cfg.Addresses),
		conns:    connSet{},
		cluster:  cfg.ClusterID,

		forgotten: make(chan struct{}),
	}
}

// Finished reports results without blocking. The host must have stored them: every new
// session sends them again until they are acknowledged.
func (s *Session) Finished(results ...*pb.FinishedAttempt) {
	s.out.put(func() { s.out.finished = append(s.out.finished, results...) })
}

// Started reports leases whose jobs have started.
func (s *Session) Started(leases ...uint64) {
	s.out.put(func() { s.out.started = append(s.out.started, leases...) })
}

// StatusChanged makes the session ask the host for its status and send it.
func (s *Session) StatusChanged() {
	s.out.put(func() { s.out.status = true })
}

// Pruned makes the session ask the host for cache hints whose caches are gone, and send
// them until they are acknowledged.
func (s *Session) Pruned() {
	s.out.put(func() { s.out.pruned = true })
}

// Run keeps a session with the cluster until ctx ends or the worker has left, and then returns nil.
// It returns a *RefusedError if the cluster will never accept this worker.
//
// Each round finds a node that answers, and asks it for a session, which lasts as long as it can. The reason
// for the refusal or the session's end then decides how long to pause before the next round.
func (s *Session) Run(ctx context.Context) error {
	defer dial.OwnLookups()()
	defer func() { s.conns.closeAll() }()
	s.backoff = backoff{started: time.Now()}
	defer s.stopRace()
	for {
		addr, err := s.findNode(ctx)
		if err != nil {
			return nil
		}
		st, err := s.askNode(ctx, addr)
		if s.isForgotten {
			close(s.forgotten)
			return nil
		}
		if ctx.Err() != nil {
			return nil
		}
		if errors.Is(err, errNoAnswer) {
			s.conns[addr].missedHello = true
			if !st.relay { // A relay has just answered a hello, so it is the leader that is silent.
				s.recordSlowAnswer(s.timing.welcomeTimeout)
			}
		}
		pause, err := s.handleDisconnect(st, err)
		if err != nil {
			return err
		}
		if s.isBalancer(addr) && s.route.leader == "" {
			// Drop the connection to the load balancer, because a new one may reach another node.
			s.conns.close(addr)
			s.delayNextDial("", s.spread.window/earlyTurnShare)
		}
		if s.awaitNextAttempt(ctx, pause) != nil {
			return nil
		}
	}
}

// askNode asks one node for a session, and returns when that has ended. If the node names a leader that the
// worker cannot reach, askNode asks the node to relay.
func (s *Session) askNode(ctx context.Context, addr string) (dialTarget, error) {
	st := dialTarget{addr: addr, isBalancer: s.isBalancer(addr)}
	unreachable := s.route.unreachable
	s.route.unreachable = ""
	err := s.askAndServe(ctx, st)
	// The type assertion matches only a redirect in answer to the hello. errors.As would also match
	// a redirect that ended a running session.
	if to, ok := err.(*redirectError); ok && unreachable != "" && to.leader == unreachable {
		st.relay = true
		st.leader = unreachable
		err = s.askAndServe(ctx, st)
	}
	return st, err
}

func (s *Session) isBalancer(addr string) bool {
	own := s.identity.currentCapability()
	return own.NamesBalancer() && slices.Contains(own.Addrs(), addr)
}

func (s *Session) nextBackoff() time.Duration {
	return s.backoff.nextDelay(time.Now(), len(s.route.addrs))
}

// warnLimited logs a warning, but does not repeat it too often.
func (s *Session) warnLimited(now time.Time, what string, args ...any) {
	if s.logLimiter.allowMessage(fmt.Sprintln(what, args), now) {
		s.log.Warn(what, args...)
	}
}

func (s *Session) dial(ctx context.Context, addr string, timeout time.Duration, protocols ...string) (*conn, error) {
	return dialNode(ctx, s.dialer, addr, s.identity.currentCapability().Pins(), "weir-worker/"+s.cfg.Version, timeout, protocols...)
}

// withCallMetadata adds the metadata that every call to a node needs.
func withCallMetadata(ctx context.Context, c capability.Capability, cluster string) context.Context {
	md := metadata.Pairs(reason.MetaAuthorization, "Bearer "+c.Token().Reveal())
	if cluster != "" {
		md.Set(reason.MetaClusterID, cluster)
	}
	return metadata.NewOutgoingContext(ctx, md)
}

func (s *Session) helloMessage(st dialTarget, keys []string) *pb.WorkerMessage {
	return &pb.WorkerMessage{Hello: &pb.WorkerHello{
		Pool:            s.cfg.Pool,
		Name:            s.cfg.Name,
		InstanceKey:     s.cfg.InstanceKey,
		Slots:           s.cfg.Slots,
		ExtraSlots:      s.cfg.ExtraSlots,
		HandsBack:       s.cfg.HandsBack,
		KeepsPatience:   s.cfg.Move != nil,
		Resources:       s.cfg.Resources,
		Labels:          s.cfg.Labels,
		Kinds:           s.cfg.Kinds,
		Features:        s.cfg.Features,
		Missing:         slices.Concat(s.identity.brokenFeatures(), s.cfg.Missing),
		ClientIsolation: s.cfg.Isolation,
		Keys:            keys,
		Version:         s.cfg.Version,
		Revision:        s.cfg.Revision,
		FeatureLevel:    s.cfg.Level,
		Relay:           st.relay,
		BootId:          s.boot,
		HighestLease:    s.host.HighestLease(),
		Status:          s.helloStatus(),
		Running:         s.host.Running(),
		Exited:          s.listExited(),
		LostJournal:     s.cfg.LostJournal != nil && s.cfg.LostJournal(),
		Updates:         s.cfg.Update != nil,
		UpdateError:     s.cfg.UpdateError,
	}}
}

func (s *Session) listExited() []uint64 {
	if s.cfg.Exited == nil {
		return nil
	}
	return s.cfg.Exited()
}
