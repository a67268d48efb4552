package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// helloTimeout is how long a worker's stream may take to say who the worker is.
const helloTimeout = 10 * time.Second

// newHelloLimit returns the rate limiter for the hello messages that open workers' sessions. After
// an election, hellos arrive on spare connections that are already open, so each costs only about a
// tenth of a TLS handshake.
func newHelloLimit() *rate.Limiter {
	const hellosPerHandshake = 10
	handshakes := raftnode.NewAdmission()
	return rate.NewLimiter(hellosPerHandshake*handshakes.Limit(), hellosPerHandshake*handshakes.Burst())
}

// Session is a worker's control stream. The leader serves it; other nodes redirect or relay it
// to the leader.
func (s *Server) Session(stream pb.WorkerService_SessionServer) error {
	first, err := awaitHello(stream.Context(), stream.Recv)
	if err != nil {
		return err
	}
	hello := first.Hello
	if hello == nil {
		return invalidError("a worker's first message must be a hello")
	}
	if err := checkWorkerPool(stream.Context(), hello.Pool, hello.Name); err != nil {
		return err
	}
	if renews := len(hello.Running) > 0 && s.Forwarder.Leads(); !renews && !s.hellos.Allow() {
		return &fsm.Refusal{Kind: reason.Busy, Message: fmt.Sprintf("too many workers are connecting to node %s at once: try again in a few seconds", s.Name)}
	}
	s.awaitLeadership(stream.Context())
	switch r := s.routeWorker(stream.Context(), hello.Relay); {
	case r.here:
		by, err := s.confirmWorker(stream.Context(), pb.WorkerService_Session_FullMethodName, hello.Pool, hello.Name)
		if err != nil {
			return err
		}
		return s.Leader.Serve(stream, hello, by)
	case r.relay != nil:
		return s.relayToLeader(stream, *r.relay, pb.WorkerService_Session_FullMethodName, first)
	default:
		return stream.Send(&pb.NodeMessage{Redirect: r.redirect})
	}
}

// ShipLogs receives a worker's build logs. A follower relays them even if the worker has not asked for
// that, because a load balancer may have given the session to the leader and this stream to a follower.
func (s *Server) ShipLogs(stream pb.WorkerService_ShipLogsServer) error {
	first, err := awaitHello(stream.Context(), stream.Recv)
	if err != nil {
		return err
	}
	hello := first.Hello
	if hello == nil || len(first.Offers) > 0 || len(first.Chunks) > 0 {
		return invalidError("a log stream's first message must be only a hello")
	}
	if err := checkWorkerPool(stream.Context(), hello.Pool, hello.Name); err != nil {
		return err
	}
	switch r := s.routeWorker(stream.Context(), true); {
	case r.here:
		by, err := s.confirmWorker(stream.Context(), pb.WorkerService_ShipLogs_FullMethodName, hello.Pool, hello.Name)
		if err != nil {
			return err
		}
		return s.Logs.Ship(stream, hello, by)
	case r.relay != nil:
		return s.relayToLeader(stream, *r.relay, pb.WorkerService_ShipLogs_FullMethodName, first)
	default:
		return stream.Send(&pb.LogDown{Redirect: r.redirect})
	}
}

// AwaitTakeover tells a worker when this node has replaced the leader of the worker's session.
func (s *Server) AwaitTakeover(req *pb.AwaitTakeoverRequest, stream pb.WorkerService_AwaitTakeoverServer) error {
	if err := s.Leader.AwaitTermAfter(stream.Context(), req.Term); err != nil {
		return err
	}
	return stream.Send(&pb.Takeover{})
}

// awaitHello receives the first message. It ends a stream that sends none.
func awaitHello[M any](ctx context.Context, receive func() (*M, error)) (*M, error) {
	timer := time.AfterFunc(helloTimeout, func() {
		auth.End(ctx, invalidError("the caller sent nothing for %v", helloTimeout))
	})
	defer timer.Stop()
	return receive()
}

// checkWorkerPool validates a worker's pool and name, and checks that the caller's capability covers that
// pool.
func checkWorkerPool(ctx context.Context, pool, name string) error {
	id := auth.From(ctx)
	if id.Kind == auth.Unverified {
		return nil // the leader checks the token (confirmWorker)
	}
	if err := errors.Join(fsm.ValidateName("pool", pool), fsm.ValidateName("worker", name)); err != nil {
		return invalidError("%v", err)
	}
	if slices.Contains(id.Pools, pool) {
		return nil
	}
	return &fsm.Refusal{Kind: reason.Denied, Message: fmt.Sprintf(
		"worker %s: the capability is for pool %s, not for %s: start it with --pool %[2]s, or ask for a capability for pool %[3]s (weir cap create)",
		name, strings.Join(id.Pools, ", "), pool)}
}

// confirmWorker returns who opened a worker's stream that this node serves. If the node did not
// know the token when the stream was opened, it checks the token now: the node may have become
// the leader in between.
func (s *Server) confirmWorker(ctx context.Context, method, pool, name string) (leader.Caller, error) {
	if auth.From(ctx).Kind == auth.Unverified {
		var err error
		if ctx, err = s.Guard.Confirm(ctx, method); err != nil {
			return leader.Caller{}, err
		}
		if err := checkWorkerPool(ctx, pool, name); err != nil {
			return leader.Caller{}, err
		}
	}
	return callerOf(ctx), nil
}

// route says what happens to a worker's stream on this node.
type route struct {
	here     bool
	relay    *raftnode.Peer // if set, relay the stream to this leader
	redirect *pb.Redirect   // if set, send this redirect to the worker
}

// awaitLeadership returns once this node leads, if it has been elected.
func (s *Server) awaitLeadership(ctx context.Context) {
	tick := time.Tick(2 * time.Millisecond)
	for until := time.Now().Add(timelimit.FirstCommit.At(s.Store.RoundTrip())); time.Now().Before(until); {
		leader, ok := s.Forwarder.Leader()
		if s.Forwarder.Leads() || !ok || leader.Name != s.Name {
			return
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

func (s *Server) routeWorker(ctx context.Context, wantsRelay bool) route {
	if s.Forwarder.Leads() {
		return route{here: true}
	}
	leader, ok := s.Forwarder.Leader()
	if ok && leader.Name == s.Name { // elected, but not leading yet
		ok = false
	}
	redirect := &pb.Redirect{Addresses: s.memberAddresses(), Why: fmt.Sprintf("node %s is not the leader and knows none", s.Name)}
	if ok {
		redirect.Leader, redirect.Why = leader.Address, fmt.Sprintf("node %s is the leader, not %s", leader.Name, s.Name)
	}
	if ok && wantsRelay && auth.From(ctx).RelayedBy == "" { // never relay a stream twice
		return route{relay: &leader}
	}
	return route{redirect: redirect}
}

// relayToLeader passes a worker's stream on to the leader.
func (s *Server) relayToLeader(stream grpc.ServerStream, leader raftnode.Peer, name string, first proto.Message) error {
	to, err := s.Forwarder.routeTo(leader)
	if err != nil {
		return err
	}
	out := metadata.AppendToOutgoingContext(s.Forwarder.outgoingContext(stream.Context()), reason.MetaRelayedBy, s.Name)
	return s.Forwarder.proxyStream(stream, to, out, name, methods()[name], first)
}

// memberAddresses returns the advertised addresses of the members.
func (s *Server) memberAddresses() []string {
	var all []string
	for _, m := range s.Forwarder.Peers.Members() {
		all = append(all, m.Address)
	}
	return all
}

func callerOf(ctx context.Context) leader.Caller {
	id := auth.From(ctx)
	return leader.Caller{CapabilityID: id.Capability, Remote: id.Remote, RelayedBy: id.RelayedBy, Cluster: id.Cluster}
}
