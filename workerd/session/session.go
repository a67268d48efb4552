package session

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/internal/dial"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syserr"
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
	ExtraSlots  uint32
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

	// Dials limits how many sessions of one process connect at a time, so that they do not starve each
	// other until all time out; nil: no limit.
	Dials *semaphore.Weighted

	// Disk returns the disk space to report with a heartbeat. It must not block; nil: none is reported.
	Disk func() *pb.Disk

	// Page returns a metrics page by name, gzipped; nil: there are no pages.
	Page func(ctx context.Context, name string) ([]byte, error)

	// Console is called with the ticket of a client that wants to attach to a job. It must not block; nil: no
	// client is answered.
	Console func(ticket string)

	// Update is called when the cluster wants this process to update itself. It must not
	// block; nil: the worker takes no updates.
	Update      func()
	UpdateError string // of the latest update, before this process started
}

// Session keeps one worker connected to the cluster.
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

	leaderKnowsLeaving atomic.Bool
	forgotten          chan struct{}

	// Only Run's goroutine uses these. While it waits for a session to end, keepSpareConns has conns,
	// and the receiver the others.
	route      *route
	backoff    backoff
	spread     reconnectSpread
	fatal      fatalRefusals
	refusals   int // consecutive persistent refusals
	logLimiter logLimiter
	conns      map[string]*conn
	cluster    string

	isForgotten bool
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
func (s *Session) Run(ctx context.Context) error {
	defer dial.OwnLookups()()
	defer s.closeAll()
	s.backoff = backoff{started: time.Now()}
	first := true
	for {
		s.dialer.LearnNames(s.route.addrs...)
		st := s.route.nextTarget(time.Now())
		if !first && !st.immediate {
			if retry.Sleep(ctx, s.nextBackoff()) != nil {
				return nil
			}
		}
		first = false
		s.closeUnusableConns()
		if !s.awaitTurn(ctx, st) {
			if ctx.Err() != nil {
				return nil
			}
			s.route.advanceAddress()
			continue
		}
		err := s.connectAndServe(ctx, st)
		if s.isForgotten {
			close(s.forgotten)
			return nil
		}
		if ctx.Err() != nil {
			return nil
		}
		if err := s.handleDisconnect(ctx, st, err); err != nil {
			return err
		}
	}
}

func (s *Session) nextBackoff() time.Duration { return s.backoff.nextDelay(time.Now()) }

// handleDisconnect chooses the next target after a session or a connection attempt has ended. It
// returns an error if the worker should give up.
func (s *Session) handleDisconnect(ctx context.Context, st dialTarget, err error) error {
	now := time.Now()
	var elsewhere *redirectError
	var unreached *dialError
	var ended *endedError
	var refused *RefusedError
	switch {
	case errors.As(err, &refused):
		return refused
	case errors.As(err, &ended) && client.Reason(ended.err) == reason.Unauthenticated:
		// The node had accepted the worker, so the capability must have been revoked since. That also
		// ended the leases, and no other node's answer can change it.
		return &RefusedError{Reason: reason.Unauthenticated, Err: errors.New(errorText(ended.err))}
	case errors.As(err, &ended):
		s.handleSessionEnd(st, ended, now)
		if !errors.Is(ended, errRenewed) && !errors.Is(ended, errDirect) { // all workers may be reconnecting now
			s.delayFirstReconnect(ctx, st.addr)
		}
	case mtls.Busy(err) || client.Reason(err) == reason.Busy:
		s.warnLimited(now, "node is busy with other workers: retrying", "node", st.addr)
		s.spread.recordBusy()
		s.route.recordBusy(st)
		s.delayReconnect(ctx)
	case errors.As(err, &elsewhere):
		if elsewhere.leader == "" { // without a leader, no refusal is final
			s.fatal.reset()
			s.delayNextHello(ctx)
		}
		s.followRedirect(st, elsewhere, now)
	case errors.As(err, &unreached):
		s.warnLimited(now, "could not reach node", "node", st.addr, "error", errorText(err))
		s.closeConn(st.addr)
		wasLeader := st.addr == s.route.leader
		s.route.recordFailure(st, unreached.timedOut, now)
		if unreached.timedOut {
			s.spread.recordTimeout()
		}
		switch {
		case !syserr.IsConnectionRefused(err): // refused connections put no load on a node
			s.delayReconnect(ctx)
		case wasLeader && len(s.conns) > 0: // the nodes have not noticed yet that it is gone
			s.delayNextHello(ctx)
		}
	case s.isAwaitingSetup(err):
		s.warnLimited(now, "the cluster does not accept this worker yet: waiting for weir setup finish", "node", st.addr, "error", errorText(err))
		s.route.advanceAddress()
		_ = retry.Sleep(ctx, jitter(fatalBackoff))
	default:
		return s.handleRefusal(ctx, st, err, now)
	}
	return nil
}

// handleSessionEnd records the end of a session and chooses the next target.
func (s *Session) handleSessionEnd(st dialTarget, e *endedError, now time.Time) {
	s.fatal.reset()
	s.backoff = backoff{started: now, limit: s.backoff.limit}
	s.logLimiter = logLimiter{}
	s.metrics.lost.WithLabelValues(e.metricLabel()).Inc()
	var elsewhere *redirectError
	switch {
	case errors.As(e, &elsewhere):
		s.route.recordLost(st, false, now)
		s.followRedirect(st, elsewhere, now)
	case errors.Is(e, errRenewed):
		s.log.Info("reconnecting with the reloaded capability")
		s.route.addAddresses(s.identity.currentCapability().Addrs())
		s.closeConn(st.addr) // other authorities may be trusted now
		if !st.relay {
			s.route.preferDirect(st.addr)
		}
	case errors.Is(e, errDirect):
		s.log.Info("leader is reachable directly again: reconnecting", "leader", st.leader)
		s.route.preferDirect(st.leader)
	default:
		s.log.Warn("lost session: looking for the leader while running jobs continue", "node", st.addr, "error", errorText(e.err))
		s.closeConn(st.addr)
		s.route.recordLost(st, errors.Is(e, errSilent), now)
	}
}

// followRedirect makes the leader named in a redirect the next target.
func (s *Session) followRedirect(st dialTarget, to *redirectError, now time.Time) {
	s.metrics.redirects.Inc()
	s.spread.timeouts = 0
	if s.logLimiter.allowMessage("redirect "+st.addr+to.leader+to.why, now) {
		s.log.Info("redirected", "by", st.addr, "leader", to.leader, "why", to.why)
	}
	s.route.addAddresses(to.addresses)
	s.route.recordRedirect(st, to.leader, now)
}

// handleRefusal handles an answer that is neither a welcome nor a redirect.
func (s *Session) handleRefusal(ctx context.Context, st dialTarget, err error, now time.Time) error {
	v := classifyError(err)
	if v != classFatal {
		s.fatal.reset()
	}
	switch v {
	case classFatal:
		s.warnLimited(now, "node refused this worker", "node", st.addr, "error", errorText(err))
		if s.fatal.recordAndCheckLimit(now) {
			return &RefusedError{Reason: reasonOf(err), Err: errors.New(errorText(err))}
		}
		s.route.advanceAddress()
		_ = retry.Sleep(ctx, jitter(fatalBackoff))
	case classPersistent:
		s.refusals++
		s.warnLimited(now, "cluster does not admit this worker: retrying", "node", st.addr, "error", errorText(err))
		if client.Reason(err) == reason.Fenced {
			s.stopAll(errorText(err))
		}
		s.route.advanceAddress()
		_ = retry.Sleep(ctx, refusalBackoff(s.refusals))
	default:
		s.warnLimited(now, "could not start a session", "node", st.addr, "relay", st.relay, "error", errorText(err))
		if client.Reason(err) != "" { // the node responds, but knows no leader
			s.delayNextHello(ctx)
			s.route.advanceAddress()
			break
		}
		if !now.Before(s.spread.turn) { // otherwise this was a spare connection, and the turn is delay enough
			s.delayReconnect(ctx)
		}
		s.closeConn(st.addr)
		s.route.recordFailure(st, errors.Is(err, errNoAnswer), now)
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

// warnLimited logs a warning, but does not repeat it too often.
func (s *Session) warnLimited(now time.Time, what string, args ...any) {
	if s.logLimiter.allowMessage(fmt.Sprintln(what, args), now) {
		s.log.Warn(what, args...)
	}
}

// getOrDial returns a connection to the target, reusing an open one.
func (s *Session) getOrDial(ctx context.Context, st dialTarget) (*conn, error) {
	if c, ok := s.conns[st.addr]; ok {
		return c, nil
	}
	c, err := s.dial(ctx, st.addr, st.timeout+s.extraTimeout())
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

// learnMembers records the members' addresses and resolves them now, in case DNS fails later.
func (s *Session) learnMembers(addrs []string) {
	s.route.setMembers(addrs)
	s.dialer.LearnNames(s.route.addrs...)
}

// closeConn closes the connection to addr.
func (s *Session) closeConn(addr string) {
	if c, ok := s.conns[addr]; ok {
		delete(s.conns, addr)
		c.Close()
	}
}

// closeUnusableConns closes the connections that have broken, or that the worker may no longer trust.
func (s *Session) closeUnusableConns() {
	pins := s.identity.currentCapability().Pins()
	for addr, c := range s.conns {
		if !c.isUsable(pins) {
			s.closeConn(addr)
		}
	}
}

func (s *Session) closeAll() {
	for addr := range s.conns {
		s.closeConn(addr)
	}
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
		Resources:       s.cfg.Resources,
		Labels:          s.cfg.Labels,
		Kinds:           s.cfg.Kinds,
		Features:        s.cfg.Features,
		Missing:         s.cfg.Missing,
		ClientIsolation: s.cfg.Isolation,
		Keys:            keys,
		Version:         s.cfg.Version,
		Revision:        s.cfg.Revision,
		FeatureLevel:    s.cfg.Level,
		Relay:           st.relay,
		BootId:          s.boot,
		HighestLease:    s.host.HighestLease(),
		Status:          s.host.Status(),
		Running:         s.host.Running(),
		Updates:         s.cfg.Update != nil,
		UpdateError:     s.cfg.UpdateError,
	}}
}
