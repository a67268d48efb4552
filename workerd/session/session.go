package session

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/internal/dial"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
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
	Labels      []*pb.Label
	Kinds       []string // of jobs that the worker runs; see package jobkind
	Features    []string // of jobs, that it supports; likewise
	Keys        []string // ids of the pool's keys that the worker has
	Version     string
	Revision    *pb.Revision
	Level       uint32   // the feature level of this binary
	Addresses   []string // from earlier sessions, in addition to the capability's
	ClusterID   string   // "" until the first welcome
	Proxy       *url.URL // an HTTP proxy for all connections; nil: none

	// Dials limits how many sessions of one process connect at a time, so that they do not starve each
	// other until all time out; nil: no limit.
	Dials *semaphore.Weighted

	// Disk returns the disk space to report with a heartbeat. It must not block; nil: none is reported.
	Disk func() *pb.Disk

	// Page returns a metrics page by name, gzipped; nil: there are no pages.
	Page func(ctx context.Context, name string) ([]byte, error)

	// Update is called when the cluster wants this process to update itself. It must not
	// block; nil: the worker takes no updates.
	Update      func()
	UpdateError string // of the latest update, before this process started
}

// Session keeps one worker in touch with the cluster.
type Session struct {
	cfg      Config
	dialer   dial.Dialer
	host     Host
	log      hclog.Logger
	metrics  *metrics
	boot     string // differs for each start of the process
	out      *outbox
	links    links
	identity *identity
	timing   timing
	renewed  renewals

	// Only Run's goroutine uses these, or a session's receiver while Run waits for it.
	route    *route
	pacing   pacing
	crowd    crowd
	final    finalAnswers
	refusals int // lasting refusals in a row
	news     pacer
	conns    map[string]*conn
	cluster  string
}

// New creates a session, which Run starts.
func New(cfg Config, host Host, log hclog.Logger, reg prometheus.Registerer) *Session {
	return &Session{
		cfg:      cfg,
		dialer:   newDialer(cfg.Proxy),
		host:     host,
		log:      log,
		metrics:  newMetrics(reg),
		boot:     rand.Text(),
		out:      newOutbox(),
		timing:   defaultTiming,
		identity: newIdentity(cfg.Capability, cfg.Keys),
		links:    links{changed: make(chan struct{})},
		route:    newRoute(cfg.Capability.Addrs(), cfg.Addresses),
		conns:    map[string]*conn{},
		cluster:  cfg.ClusterID,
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

// Run keeps a session with the cluster until ctx ends, and then returns nil. It returns a
// *RefusedError if the cluster will never accept this worker.
func (s *Session) Run(ctx context.Context) error {
	defer dial.OwnLookups()()
	defer s.closeAll()
	s.pacing = pacing{started: time.Now()}
	first := true
	for {
		s.dialer.LearnNames(s.route.addrs...)
		st := s.route.next(time.Now())
		if !first && !st.now {
			if !sleep(ctx, s.pause()) {
				return nil
			}
		}
		first = false
		err := s.visit(ctx, st)
		if ctx.Err() != nil {
			return nil
		}
		if err := s.settle(ctx, st, err); err != nil {
			return err
		}
	}
}

func (s *Session) pause() time.Duration { return s.pacing.pause(time.Now()) }

// settle prepares the next step after a visit has ended. It returns an error if the
// worker should give up.
func (s *Session) settle(ctx context.Context, st step, err error) error {
	now := time.Now()
	var elsewhere *redirected
	var unreached *dialError
	var ended *endedError
	var refused *RefusedError
	switch {
	case errors.As(err, &refused):
		return refused
	case errors.As(err, &ended) && client.Reason(ended.err) == reason.Unauthenticated:
		// The node had accepted the worker, so it knows that the capability was revoked
		// since. The leases are over, too, and no other answer can change that.
		return &RefusedError{Reason: reason.Unauthenticated, Err: errors.New(text(ended.err))}
	case errors.As(err, &ended):
		s.ended(st, ended, now)
		if !errors.Is(ended, errRenewed) && !errors.Is(ended, errDirect) { // all workers may have lost theirs
			s.giveWay(ctx)
		}
	case mtls.Busy(err) || client.Reason(err) == reason.Busy:
		s.tell(now, "node is busy with other workers: retrying", "node", st.addr)
		s.crowd.busy()
		s.route.busy(st)
		s.giveWay(ctx)
	case errors.As(err, &elsewhere):
		if elsewhere.leader == "" { // without a leader, no refusal is final
			s.final.reset()
			s.giveWay(ctx)
		}
		s.follow(st, elsewhere, now)
	case errors.As(err, &unreached):
		s.tell(now, "could not reach node", "node", st.addr, "error", text(err))
		s.forget(st.addr)
		s.route.failed(st, unreached.timedOut, now)
		if unreached.timedOut {
			s.crowd.slow()
		}
		if !errors.Is(err, syscall.ECONNREFUSED) { // which costs nobody anything
			s.giveWay(ctx)
		}
	default:
		return s.refusal(ctx, st, err, now)
	}
	return nil
}

// ended records the end of a session and chooses the next step.
func (s *Session) ended(st step, e *endedError, now time.Time) {
	s.final.reset()
	s.pacing = pacing{started: now, cap: s.pacing.cap}
	s.news = pacer{}
	s.metrics.lost.WithLabelValues(e.why()).Inc()
	var elsewhere *redirected
	switch {
	case errors.As(e, &elsewhere):
		s.route.lost(st, false, now)
		s.follow(st, elsewhere, now)
	case errors.Is(e, errRenewed):
		s.log.Info("reconnecting with the reloaded capability")
		s.route.learn(s.identity.currentCapability().Addrs())
		s.forget(st.addr) // other authorities may be trusted now
		if !st.relay {
			s.route.direct(st.addr)
		}
	case errors.Is(e, errDirect):
		s.log.Info("leader is reachable directly again: reconnecting", "leader", st.leader)
		s.route.direct(st.leader)
	default:
		s.log.Warn("lost session: looking for the leader while running jobs continue", "node", st.addr, "error", text(e.err))
		s.forget(st.addr)
		s.route.lost(st, errors.Is(e, errSilent), now)
	}
}

// follow goes where a node redirected the worker.
func (s *Session) follow(st step, to *redirected, now time.Time) {
	s.metrics.redirects.Inc()
	s.crowd.timeouts = 0
	if s.news.fresh("redirect "+st.addr+to.leader+to.why, now) {
		s.log.Info("redirected", "by", st.addr, "leader", to.leader, "why", to.why)
	}
	s.route.learn(to.addresses)
	s.route.redirected(st, to.leader, now)
}

// refusal handles an answer that is neither a welcome nor a redirect.
func (s *Session) refusal(ctx context.Context, st step, err error, now time.Time) error {
	v := judge(err)
	if v != final {
		s.final.reset()
	}
	switch v {
	case final:
		s.tell(now, "node refused this worker", "node", st.addr, "error", text(err))
		if s.final.enough(now) {
			return &RefusedError{Reason: reasonOf(err), Err: errors.New(text(err))}
		}
		s.route.advance()
		sleep(ctx, jitter(finalPause))
	case lasting:
		s.refusals++
		s.tell(now, "cluster does not admit this worker: retrying", "node", st.addr, "error", text(err))
		if client.Reason(err) == reason.Fenced {
			s.stopAll(text(err))
		}
		s.route.advance()
		sleep(ctx, pauseRefused(s.refusals))
	default:
		s.tell(now, "could not start a session", "node", st.addr, "relay", st.relay, "error", text(err))
		s.giveWay(ctx)
		if client.Reason(err) != "" { // the node responds, but knows no leader
			s.route.advance()
			break
		}
		s.forget(st.addr)
		s.route.failed(st, errors.Is(err, errNoAnswer), now)
	}
	return nil
}

// stopAll fences all running attempts: the cluster has said that their leases are over.
func (s *Session) stopAll(why string) {
	var stops []*pb.Stop
	for _, r := range s.host.Running() {
		stops = append(stops, &pb.Stop{Lease: r.Lease, Reason: pb.StopReason_STOP_FENCED, Message: why})
	}
	if len(stops) > 0 {
		s.host.Stops(stops)
	}
}

// tell logs a warning, but does not repeat it too often.
func (s *Session) tell(now time.Time, what string, args ...any) {
	if s.news.fresh(fmt.Sprintln(what, args), now) {
		s.log.Warn(what, args...)
	}
}

// connect returns a connection to the step's node, and reuses an open one.
func (s *Session) connect(ctx context.Context, st step) (*conn, error) {
	if c, ok := s.conns[st.addr]; ok {
		return c, nil
	}
	c, err := s.dial(ctx, st.addr, st.timeout+s.slack())
	if err == nil {
		s.conns[st.addr] = c
	}
	return c, err
}

func (s *Session) dial(ctx context.Context, addr string, timeout time.Duration) (*conn, error) {
	if s.cfg.Dials != nil {
		if err := s.cfg.Dials.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer s.cfg.Dials.Release(1)
	}
	return dialNode(ctx, s.dialer, addr, s.identity.currentCapability().Pins(), "weir-worker/"+s.cfg.Version, timeout)
}

// learnMembers notes the members' addresses, and looks them up while the name servers work.
func (s *Session) learnMembers(addrs []string) {
	s.route.members(addrs)
	s.dialer.LearnNames(s.route.addrs...)
}

// forget closes the connection to addr.
func (s *Session) forget(addr string) {
	if c, ok := s.conns[addr]; ok {
		delete(s.conns, addr)
		c.Close()
	}
}

// keepOnly closes all connections but one, which the search for the leader has left open.
func (s *Session) keepOnly(addr string) {
	for other := range s.conns {
		if other != addr {
			s.forget(other)
		}
	}
}

func (s *Session) closeAll() { s.keepOnly("") }

// outgoing adds the metadata that every call to a node needs.
func outgoing(ctx context.Context, c capability.Capability, cluster string) context.Context {
	md := metadata.Pairs(reason.MetaAuthorization, "Bearer "+c.Token().Reveal())
	if cluster != "" {
		md.Set(reason.MetaClusterID, cluster)
	}
	return metadata.NewOutgoingContext(ctx, md)
}

func (s *Session) hello(st step, keys []string) *pb.WorkerMessage {
	return &pb.WorkerMessage{Hello: &pb.WorkerHello{
		Pool:         s.cfg.Pool,
		Name:         s.cfg.Name,
		InstanceKey:  s.cfg.InstanceKey,
		Slots:        s.cfg.Slots,
		Labels:       s.cfg.Labels,
		Kinds:        s.cfg.Kinds,
		Features:     s.cfg.Features,
		Keys:         keys,
		Version:      s.cfg.Version,
		Revision:     s.cfg.Revision,
		FeatureLevel: s.cfg.Level,
		Relay:        st.relay,
		BootId:       s.boot,
		HighestLease: s.host.HighestLease(),
		Status:       s.host.Status(),
		Running:      s.host.Running(),
		Updates:      s.cfg.Update != nil,
		UpdateError:  s.cfg.UpdateError,
	}}
}

// sleep waits for d, and returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
