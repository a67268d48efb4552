package api

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// workerService serves the streams that workers open.
type workerService struct {
	pb.UnimplementedWorkerServiceServer
	*common

	hellos *rate.Limiter // limits the rate at which workers open sessions
}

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
func (s *workerService) Session(stream pb.WorkerService_SessionServer) error {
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
		return &fsm.Refusal{
			Kind:    reason.Busy,
			Message: fmt.Sprintf("too many workers are connecting to node %s at once: try again in a few seconds", s.Name),
		}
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
func (s *workerService) ShipLogs(stream pb.WorkerService_ShipLogsServer) error {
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
func (s *workerService) AwaitTakeover(req *pb.AwaitTakeoverRequest, stream pb.WorkerService_AwaitTakeoverServer) error {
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
		"worker %s: the capability is for pool %s, not for %s: "+
			"start it with --pool %[2]s, or ask for a capability for pool %[3]s (weir cap create)",
		name, strings.Join(id.Pools, ", "), pool)}
}

// awaitLeadership returns once this node leads, if it has been elected.
func (s *workerService) awaitLeadership(ctx context.Context) {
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
