package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A session is one stream between the worker and the leader. The worker says hello, and the node answers
// with a welcome, or with a redirect if it does not lead. The worker then sends heartbeats and results
// until the stream breaks, the leader falls silent or is replaced, the worker's capability changes, or
// a relayed worker finds a direct route. The Session then connects again.

// timing holds a session's timeouts; tests use shorter ones.
type timing struct {
	// welcomeTimeout is how long a node may take to accept the worker. It may have to commit the
	// registration, check an older session, or reach the leader as a relay.
	welcomeTimeout time.Duration
	// directProbeInterval is how often a relayed worker tries the leader's own address.
	directProbeInterval time.Duration
	// resendInterval is how long a healthy session waits for an acknowledgement before it resends a
	// result or a pruned cache hint.
	resendInterval time.Duration
}

var defaultTiming = timing{welcomeTimeout: 3 * time.Second, directProbeInterval: 30 * time.Second, resendInterval: 10 * time.Second}

var (
	errNoAnswer = errors.New("connected, but the node did not answer")
	errSilent   = errors.New("the node stopped answering heartbeats")
	errDirect   = errors.New("the leader can be reached directly")
	errEnded    = errors.New("the session ended")
)

// redirectError is the answer of a node that is not the leader.
type redirectError struct {
	leader    string
	addresses []string
	why       string
}

func (e *redirectError) Error() string {
	if e.leader == "" {
		return "no leader: " + e.why
	}
	return "the leader is at " + e.leader
}

func newRedirectError(r *pb.Redirect) *redirectError {
	return &redirectError{leader: r.Leader, addresses: r.Addresses, why: r.Why}
}

// endedError is the error that ended a running session.
type endedError struct{ err error }

func (e *endedError) Error() string { return e.err.Error() }
func (e *endedError) Unwrap() error { return e.err }

// metricLabel returns the reason for the session's end as a metric label.
func (e *endedError) metricLabel() string {
	_, isRedirect := errors.AsType[*redirectError](e)
	switch {
	case isRedirect:
		return "redirect"
	case errors.Is(e, errDirect):
		return "direct"
	case errors.Is(e, errRenewed):
		return "renewed"
	case errors.Is(e, errSilent):
		return "silent"
	default:
		return "broken"
	}
}

func reasonOf(err error) string {
	if r := client.Reason(err); r != "" {
		return r
	}
	return reason.Denied
}

type stream = grpc.BidiStreamingClient[pb.WorkerMessage, pb.NodeMessage]

// askAndServe sends the worker's hello on the open connection to one node. If the node accepts the
// worker, it runs the session until that ends.
func (s *Session) askAndServe(ctx context.Context, st dialTarget) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(s.timing.welcomeTimeout+s.extraTimeout(), func() { cancel(errNoAnswer) })
	defer watchdog.Stop()

	current, keys, identityChanged := s.identity.get()
	asked := Boottime()
	up, err := pb.NewWorkerServiceClient(s.conns[st.addr]).Session(withCallMetadata(ctx, current, s.cluster))
	if err != nil {
		return streamError(ctx, err)
	}
	if err := up.Send(s.helloMessage(st, keys)); err != nil && !errors.Is(err, io.EOF) { // after io.EOF, Recv says why
		return streamError(ctx, err)
	}
	first, err := up.Recv()
	switch {
	case err != nil:
		return streamError(ctx, err)
	case first.Redirect != nil:
		return newRedirectError(first.Redirect)
	case first.Welcome == nil:
		return fmt.Errorf("the node's first message is neither a welcome nor a redirect")
	case !watchdog.Stop():
		return errNoAnswer
	}
	s.renewed.startSession(asked)
	return s.serveSession(ctx, cancel, up, first, st, identityChanged)
}

// streamError returns why a stream broke: our own reason if we ended it, otherwise err.
func streamError(ctx context.Context, err error) error {
	if own := context.Cause(ctx); own != nil {
		return own
	}
	return err
}

// serveSession runs a session from its welcome, which is in first, to its end. Any part may end the
// session through cancel. identityChanged is closed when the worker gets a new capability or new keys.
//
// This goroutine sends. Others receive the leader's messages, answer its requests for metrics pages and
// for signs of life, keep spare connections to the other nodes, and look for a direct route.
func (s *Session) serveSession(
	ctx context.Context, cancel context.CancelCauseFunc, up stream, first *pb.NodeMessage, st dialTarget, identityChanged <-chan struct{},
) error {
	w := first.Welcome
	if err := s.handleWelcome(w, st); err != nil {
		return err
	}
	pace := newHeartbeatPace(durationFromMillis(w.HeartbeatMs), s.findShortestRenewalTimeout())
	watchdog := time.AfterFunc(pace.silenceLimit()+pace.currentInterval(), func() { cancel(errSilent) })
	defer watchdog.Stop()

	// Queue all results that the cluster has not acknowledged, and let logs and files use this connection.
	s.out.resetAndOpen()
	s.Finished(s.host.Results()...)
	withdrawLink := s.links.publishLink(ctx, s, st, w)
	defer withdrawLink()
	defer s.out.close()

	// The receiver takes over s.route, and the keeper of the spare connections takes over s.conns, so that
	// neither needs a lock. Both are handed back below, when the goroutines have ended.
	acks := make(chan *pb.HeartbeatAck, 1)
	pager := newPageServer(s)
	in := &receiver{session: s, pager: pager, probes: make(chan uint64, 1), acks: acks, pace: pace, route: s.route, window: s.spread.window}
	isAcknowledged := false
	in.onAck = func() {
		watchdog.Reset(pace.silenceLimit())
		isAcknowledged = true
	}
	endSession := func(leader string) { cancel(&redirectError{leader: leader, why: "another node has been elected"}) }
	spareConns := newSpareConnKeeper(s, st.addr, s.conns, s.spread.end, &takeoverWatch{session: s, term: w.Term, onTakeover: endSession})
	if s.last.isSmall {
		// Spare connections usually wait until the other workers have reconnected, and for the first
		// heartbeat's acknowledgement. A cluster with few workers can take the handshakes at once, and this
		// leader may fall silent too. So start the keeper now, with the addresses from the welcome.
		spareConns.plan.notBefore = time.Time{}
		acks <- &pb.HeartbeatAck{Addresses: w.Addresses}
	}
	s.route = nil
	s.conns = nil

	var others sync.WaitGroup
	received := make(chan error, 1)
	others.Go(func() { pager.run(ctx) })
	others.Go(func() { s.checkProbes(ctx, in.probes) })
	others.Go(func() { received <- in.run(up, first) })
	others.Go(func() { spareConns.run(ctx, acks) })
	var direct *conn
	others.Go(func() { direct = s.probeDirectRoute(ctx, cancel, st) })
	others.Go(func() {
		select {
		case <-identityChanged:
			cancel(errRenewed)
		case <-ctx.Done():
		}
	})
	err := s.sendLoop(ctx, up, pace, received)
	cancel(err)
	others.Wait()

	// Take back what was lent, and remember what the next reconnect needs to know.
	s.route = in.route
	s.conns = spareConns.conns
	s.spread.window = in.window
	s.spread.ttl = s.LeaseTTL()
	s.last.term = w.Term
	if isAcknowledged {
		s.last.window = in.window
		s.last.isSmall = in.window == 0 // the leader sees no need to spread its workers' reconnects
	}
	s.isForgotten = in.isForgotten
	if direct != nil {
		// Keep the probe's connection to the leader. A new dial might be so slow that the worker
		// would ask for a relay again.
		s.conns.close(st.leader)
		s.conns[st.leader] = direct
	}
	return &endedError{streamError(ctx, err)}
}

// handleWelcome checks the cluster and stores what the leader says about it.
func (s *Session) handleWelcome(w *pb.Welcome, st dialTarget) error {
	if s.cluster != "" && w.ClusterId != s.cluster {
		return &RefusedError{Reason: reason.WrongCluster, Err: fmt.Errorf(
			"it is cluster %s, but this worker's state directory belongs to cluster %s: use a new --state-dir, or a capability of the old cluster",
			w.ClusterId, s.cluster)}
	}
	if err := s.checkLeaderLevel(w); err != nil {
		return err
	}
	if err := s.host.Welcome(w); err != nil {
		return &RefusedError{Reason: reason.Refused, Err: err}
	}
	s.cluster = w.ClusterId

	// The worker is in: end the parallel dials, and forget the failures and delays of getting here.
	s.fatal.reset()
	s.refusals = 0
	s.logLimiter = logLimiter{}
	s.backoff.limit = time.Duration(w.ReconnectMaxMs) * time.Millisecond
	s.learnMembers(s.route, w.Addresses)
	s.stopRace()
	s.spread.turn = time.Time{}
	s.spread.busyDelay = 0
	s.metrics.sessions.Inc()
	s.log.Info("connected", "leader", w.Leader, "node", st.addr, "relayed", st.relay, "term", w.Term,
		"session", w.Session, "cluster", w.ClusterId)
	return nil
}

// learnMembers adds the members' addresses to a route, and resolves them now, in case DNS fails later.
func (s *Session) learnMembers(r *route, addrs []string) {
	r.setMembers(addrs)
	s.dialer.LearnNames(r.addrs...)
}

// sendLoop sends heartbeats and the outbox's messages until ctx ends, or the receiver reports its
// end on received.
func (s *Session) sendLoop(ctx context.Context, up stream, pace *heartbeatPace, received <-chan error) error {
	timer := time.NewTimer(jitter(pace.currentInterval()))
	defer timer.Stop()
	var seq uint64
	repeat := resender{interval: s.timing.resendInterval}
	for {
		for m := s.out.nextMessage(s.host); m != nil; m = s.out.nextMessage(s.host) {
			if err := up.Send(m); err != nil {
				return <-received // the receiver gets the reason why the stream broke
			}
		}
		select {
		case err := <-received:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-s.out.wake:
		case <-pace.shortened:
			timer.Reset(0) // the last heartbeat may be as old as the former interval
		case now := <-timer.C:
			timer.Reset(pace.currentInterval())
			seq++
			s.renewed.recordSent(seq)
			if err := up.Send(s.heartbeatMessage(seq)); err != nil {
				return <-received
			}
			if results, again := repeat.dueResults(s.host, now); again {
				s.Finished(results...) // queues them again
				s.Pruned()             // queues the unacknowledged reports of pruned caches again
			}
		}
	}
}

func (s *Session) heartbeatMessage(seq uint64) *pb.WorkerMessage {
	running := s.host.Running()
	h := &pb.Heartbeat{Seq: seq, Running: make([]uint64, len(running))}
	for i, r := range running {
		h.Running[i] = r.Lease
	}
	if s.cfg.Disk != nil {
		h.Disk = s.cfg.Disk()
	}
	if s.cfg.Sending != nil {
		h.SendingArtifacts = s.cfg.Sending()
	}
	if s.cfg.AwaitedServers != nil {
		h.AwaitedServers = s.cfg.AwaitedServers()
	}
	return &pb.WorkerMessage{Heartbeat: h}
}

// resender finds results that have waited too long for an acknowledgement.
type resender struct {
	interval time.Duration
	last     time.Time
	waiting  map[uint64]bool
}

func (r *resender) dueResults(host Host, now time.Time) (due []*pb.FinishedAttempt, again bool) {
	if now.Sub(r.last) < r.interval {
		return nil, false
	}
	r.last = now
	waiting := map[uint64]bool{}
	for _, f := range host.Results() {
		if r.waiting[f.Lease] {
			due = append(due, f)
		}
		waiting[f.Lease] = true
	}
	r.waiting = waiting
	return due, true
}

// probeDirectRoute ends a relayed session once the worker can reach the leader itself.
// It returns the connection to the leader, or nil.
func (s *Session) probeDirectRoute(ctx context.Context, cancel context.CancelCauseFunc, st dialTarget) *conn {
	if !st.relay {
		return nil
	}
	for retry.Sleep(ctx, s.timing.directProbeInterval+jitter(s.timing.directProbeInterval/2)) == nil {
		if c, err := s.dial(ctx, st.leader, minSilenceLimit); err == nil {
			cancel(errDirect)
			return c
		}
	}
	return nil
}
