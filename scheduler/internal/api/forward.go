package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/membercall"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// A client may call any node. A node answers the call itself if it leads, or if any node may serve
// the method. Otherwise it forwards the call to the leader, with the caller's token. A forwarded
// call is never forwarded again.

// Three properties of a method matter here. A local method is answered by any node. A read changes nothing,
// so it may be repeated after a broken connection. A method that yields may make the leader transfer its
// leadership, so its call must outlast a change of leader. Any other forwarded call ends at such a change.

// Without a leader, a caller gets an error within five seconds. The node waits leaderWait for a
// leader, and then asks the other nodes for their state for up to timelimit.Survey.
const (
	leaderWait  = 2500 * time.Millisecond
	callTimeout = 4800 * time.Millisecond
	leaderPoll  = 25 * time.Millisecond
	replyMargin = 100 * time.Millisecond // time left for the answer to reach the caller
)

// Peers provides connections to the other members.
type Peers interface {
	Conn(member string) (grpc.ClientConnInterface, error)
	Members() []raftnode.Member
}

// Forwarder forwards calls to the leader.
type Forwarder struct {
	RoundTrip timelimit.RoundTrip

	Name   string // this node's name
	Leads  func() bool
	Status func() raftnode.Status
	Leader func() (raftnode.Peer, bool)
	// Verify returns nil if a majority confirms that this node leads.
	Verify func(context.Context) error
	// WhileLed returns a context that ends when this node learns of a leader other than the given
	// one. See raftnode.Node.WhileLed.
	WhileLed func(ctx context.Context, leader raftnode.NodeID) (context.Context, context.CancelFunc)
	Peers    Peers
	Guard    *auth.Guard
	Survey   *Survey

	// Stopping is closed when this node stops, so that no call waits for a leader.
	Stopping <-chan struct{}
}

// Unary is the interceptor of unary calls. A call takes at most callTimeout, here or on the
// leader, unless it concerns the members.
func (f *Forwarder) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	m := methods()[info.FullMethod]
	if m.isServedLocally(req) {
		reply, err := f.callLocally(ctx, req, info, next)
		if !m.local && (err == nil || auth.From(ctx).Kind != auth.Unverified) {
			_ = grpc.SetHeader(ctx, stalenessHeader(f.Status())) // fails only if the caller has gone
		}
		return reply, err
	}
	timeout := callTimeout
	if membercall.IsLong(req) {
		timeout = timelimit.MemberCall.At(f.RoundTrip)
	}
	ctx, cancel := context.WithDeadline(ctx, answerBy(ctx, timeout))
	defer cancel()
	giveUp := f.giveUpAt(ctx)
	for {
		begun := time.Now()
		reply, err := f.tryCall(ctx, m, req, info, next)
		if m.yield { // the wait for the next leader begins only after the transfer
			giveUp = giveUp.Add(time.Since(begun))
		}
		if err == nil || !mayRepeat(err) || auth.Forwarded(ctx) {
			return reply, err
		}
		if err := f.pauseForLeader(ctx, giveUp); err != nil {
			return nil, err
		}
	}
}

// tryCall makes one attempt, on this node or on the leader.
func (f *Forwarder) tryCall(ctx context.Context, m *method, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if f.Leads() {
		return f.callLocally(ctx, req, info, next)
	}
	way, err := f.routeToLeader(ctx)
	if err != nil {
		return nil, err
	}
	out := f.outgoingContext(ctx)
	if !m.yield {
		led, stop := f.WhileLed(out, way.leader)
		defer stop()
		out = led
	}
	var reached peer.Peer
	reply := m.newOut()
	err = way.conn.Invoke(out, info.FullMethod, req, reply, grpc.Peer(&reached))
	if err != nil {
		return nil, fromLeader(unlessDeposed(out, err), m.read || reached.Addr == nil)
	}
	return reply, nil
}

// unlessDeposed returns err, the error of a call to a leader. But if the call was cancelled because
// the leader has changed, it returns an Unavailable error that says so.
func unlessDeposed(led context.Context, err error) error {
	if cause := context.Cause(led); status.Code(err) == codes.Canceled && errors.Is(cause, raftnode.ErrNotLeader) {
		return status.Error(codes.Unavailable, cause.Error())
	}
	return err
}

// callLocally runs a call's handler on this node.
func (f *Forwarder) callLocally(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	// A caller is Unverified if this node did not know its token, and has left the check to the leader. The
	// call stays here after all, so this node must check the token.
	if auth.From(ctx).Kind == auth.Unverified {
		var err error
		if ctx, err = f.Guard.Confirm(ctx, info.FullMethod); err != nil {
			return nil, err
		}
	}
	switch m := methods()[info.FullMethod]; {
	case m.local || m.yield:
		return next(ctx, req)
	case m.isServedLocally(req):
		return f.readStale(ctx, func() (any, error) { return next(ctx, req) })
	}
	// A leader that was replaced unnoticed has an outdated state, so a refusal needs a majority's
	// confirmation.
	reply, err := next(ctx, req)
	return reply, f.confirmRefusal(ctx, err)
}

// leaderRoute is the connection to a leader. The zero value means that this node leads.
type leaderRoute struct {
	leader raftnode.NodeID
	conn   grpc.ClientConnInterface
}

func (r leaderRoute) isLocal() bool { return r.conn == nil }

// routeToLeader returns the route to the leader. It does not forward a forwarded call again: two nodes
// that disagree on the leader would pass it back and forth forever.
func (f *Forwarder) routeToLeader(ctx context.Context) (leaderRoute, error) {
	if auth.Forwarded(ctx) {
		return leaderRoute{}, fmt.Errorf("node %s was asked as the leader: %w", f.Name, raftnode.ErrNotLeader)
	}
	leader, ok := f.Leader()
	if !ok || leader.Name == f.Name { // this node is elected, but not leading yet
		return leaderRoute{}, raftnode.ErrNotLeader
	}
	return f.routeTo(leader)
}

func (f *Forwarder) routeTo(leader raftnode.Peer) (leaderRoute, error) {
	conn, err := f.Peers.Conn(leader.Address)
	if err != nil {
		return leaderRoute{}, fmt.Errorf("%w: %w", raftnode.ErrNotLeader, err)
	}
	return leaderRoute{leader.ID, conn}, nil
}

// outgoingContext passes the caller's token and address on to the leader.
func (f *Forwarder) outgoingContext(ctx context.Context) context.Context {
	pairs := []string{reason.MetaForwardedFor, auth.From(ctx).Remote}
	if known := auth.From(ctx).Cluster; known != "" {
		pairs = append(pairs, reason.MetaKnownAs, known)
	}
	for _, key := range []string{reason.MetaAuthorization, reason.MetaLogin} {
		for _, v := range metadata.ValueFromIncomingContext(ctx, key) {
			pairs = append(pairs, key, v)
		}
	}
	return metadata.NewOutgoingContext(ctx, metadata.Pairs(pairs...))
}

// fromLeader converts the error of a call to the leader. An error from the leader itself is kept. A
// broken connection becomes ErrNotLeader, which may be retried, if harmless is set: the call
// changes nothing or was never sent. Otherwise it becomes ErrUnknownOutcome.
func fromLeader(err error, harmless bool) error {
	s := status.Convert(err)
	if reasonFor(err) != "" || (s.Code() != codes.Unavailable && s.Code() != codes.DeadlineExceeded) {
		return err
	}
	if harmless {
		return fmt.Errorf("%w: the connection to the leader failed: %s", raftnode.ErrNotLeader, s.Message())
	}
	return fmt.Errorf("%w: the connection to the leader failed: %s", raftnode.ErrUnknownOutcome, s.Message())
}

// Stream is the interceptor of streams.
func (f *Forwarder) Stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	m := methods()[info.FullMethod]
	if m.local {
		return next(srv, ss)
	}
	to, err := f.awaitLeader(ss.Context())
	if err != nil {
		return err
	}
	if to.isLocal() {
		return f.streamHere(srv, ss, info, next)
	}
	return f.proxyStream(ss, to, f.outgoingContext(ss.Context()), info.FullMethod, m)
}

// awaitLeader returns the route to the leader, which may be this node. It waits briefly for
// an election.
func (f *Forwarder) awaitLeader(ctx context.Context) (leaderRoute, error) {
	giveUp := f.giveUpAt(ctx)
	for {
		if f.Leads() {
			return leaderRoute{}, nil
		}
		to, err := f.routeToLeader(ctx)
		if err == nil || auth.Forwarded(ctx) {
			return to, err
		}
		if err := f.pauseForLeader(ctx, giveUp); err != nil {
			return leaderRoute{}, err
		}
	}
}

// streamHere runs a stream's handler on this node, which leads.
func (f *Forwarder) streamHere(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	if auth.From(ss.Context()).Kind == auth.Unverified {
		ctx, err := f.Guard.Confirm(ss.Context(), info.FullMethod)
		if err != nil {
			return err
		}
		ss = inContext{ss, ctx}
	}
	if methods()[info.FullMethod].yield {
		return next(srv, ss)
	}
	return f.confirmRefusal(ss.Context(), next(srv, ss))
}

// inContext is a stream with a different context.
type inContext struct {
	grpc.ServerStream
	ctx context.Context
}

func (c inContext) Context() context.Context { return c.ctx }

// proxyStream connects a stream to the same method of the leader until either side ends it, or this
// node learns of another leader.
// first has the messages that were already received from the caller.
func (f *Forwarder) proxyStream(
	ss grpc.ServerStream,
	to leaderRoute,
	out context.Context,
	name string,
	m *method,
	first ...proto.Message,
) error {
	out, cancel := context.WithCancel(out)
	defer cancel()
	if !m.yield {
		led, stop := f.WhileLed(out, to.leader)
		defer stop()
		out = led
	}
	up, err := to.conn.NewStream(out, &m.desc, name)
	if err != nil {
		return fromLeader(unlessDeposed(out, err), true)
	}
	ended := make(chan error, 1)
	go func() {
		err := forwardReplies(ss, up, m)
		ended <- err
		auth.End(ss.Context(), err) // unblocks RecvMsg in forwardRequests
	}()
	if err := forwardRequests(ss, up, m, first); err != nil {
		cancel()
	}
	return <-ended
}

// forwardRequests forwards the caller's messages until the caller closes its side.
func forwardRequests(ss grpc.ServerStream, up grpc.ClientStream, m *method, first []proto.Message) error {
	for _, msg := range first {
		if err := up.SendMsg(msg); err != nil {
			return nil // forwardReplies gets the reason
		}
	}
	for {
		msg := m.newIn()
		if err := ss.RecvMsg(msg); err == io.EOF {
			return up.CloseSend()
		} else if err != nil {
			return err
		}
		if err := up.SendMsg(msg); err != nil {
			return nil
		}
	}
}

// forwardReplies forwards the other node's messages until that node ends the stream.
func forwardReplies(ss grpc.ServerStream, up grpc.ClientStream, m *method) error {
	if _, err := up.Header(); err == nil { // tells the caller that the stream has begun
		if err := ss.SendHeader(metadata.MD{}); err != nil {
			return err
		}
	}
	for {
		msg := m.newOut()
		if err := up.RecvMsg(msg); err == io.EOF {
			return nil
		} else if err != nil {
			return fromLeader(unlessDeposed(up.Context(), err), !m.desc.ClientStreams)
		}
		if err := ss.SendMsg(msg); err != nil {
			return err
		}
	}
}

// answerBy is when a unary call must be answered: a little before its caller
// stops listening, if that comes first.
func answerBy(ctx context.Context, timeout time.Duration) time.Time {
	by := time.Now().Add(timeout)
	if deadline, ok := ctx.Deadline(); ok && deadline.Add(-replyMargin).Before(by) {
		return deadline.Add(-replyMargin)
	}
	return by
}

// giveUpAt returns the time at which to stop waiting for a leader. It leaves enough time to find
// out why there is no leader and to tell the caller.
func (f *Forwarder) giveUpAt(ctx context.Context) time.Time {
	surveyWait := timelimit.Survey.At(f.RoundTrip)
	at := time.Now().Add(leaderWait)
	if deadline, ok := ctx.Deadline(); ok && deadline.Add(-surveyWait-replyMargin).Before(at) {
		return deadline.Add(-surveyWait - replyMargin)
	}
	return at
}

// pauseForLeader waits a moment for a leader. It returns an error if further waiting is pointless.
func (f *Forwarder) pauseForLeader(ctx context.Context, giveUp time.Time) error {
	if time.Now().After(giveUp) {
		return f.Survey.NoLeader()
	}
	select {
	case <-time.After(leaderPoll):
		return nil
	case <-f.Stopping:
		return fmt.Errorf("node %s is stopping, ask another node: %w", f.Name, raftnode.ErrClosed)
	case <-ctx.Done():
		return f.Survey.NoLeader()
	}
}
