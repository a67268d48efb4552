package session

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/proto/pb"
)

// Link is the connection to the leader during one session.
type Link struct {
	Addr  string // address of the leader, or of the follower that relays to it
	Relay bool

	ctx     context.Context // ends with the session
	session *Session
	cluster string
	term    uint64
}

// links holds the current link.
type links struct {
	mu      sync.Mutex
	current *Link
	changed chan struct{} // closed and replaced whenever current changes
}

func (l *links) set(to *Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current = to
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *links) publishLink(ctx context.Context, s *Session, st dialTarget, w *pb.Welcome) (end func()) {
	l.set(&Link{Addr: st.addr, Relay: st.relay, ctx: ctx, session: s, cluster: w.ClusterId, term: w.Term})
	s.metrics.connected.Set(1)
	if st.relay {
		s.metrics.relayed.Set(1)
	}
	return func() {
		l.set(nil)
		s.metrics.connected.Set(0)
		s.metrics.relayed.Set(0)
	}
}

// Link returns the current link, or nil without a session.
func (s *Session) Link() *Link {
	s.links.mu.Lock()
	defer s.links.mu.Unlock()
	return s.links.current
}

// LinkChanged returns a channel that is closed when the link changes.
func (s *Session) LinkChanged() <-chan struct{} {
	s.links.mu.Lock()
	defer s.links.mu.Unlock()
	return s.links.changed
}

// WaitLink waits for a session and returns its link. The only error is ctx's.
func (s *Session) WaitLink(ctx context.Context) (*Link, error) {
	for {
		s.links.mu.Lock()
		link := s.links.current
		changed := s.links.changed
		s.links.mu.Unlock()
		if link != nil {
			return link, nil
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-changed:
		}
	}
}

// AwaitNewLeader returns once the worker has a session in another term than its present or next one, or ctx has ended.
func (s *Session) AwaitNewLeader(ctx context.Context) {
	first, err := s.WaitLink(ctx)
	for err == nil {
		changed := s.LinkChanged()
		if link := s.Link(); link != nil && link.term != first.term {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// IsBalanced reports whether the link goes through a load balancer, so that each Dial may reach
// another node.
func (l *Link) IsBalanced() bool { return l.session.isBalancer(l.Addr) }

// Dial opens a second connection to the same address, for bulk data that must not delay
// heartbeats. Use the returned context for calls on it. The connection closes when ctx or
// the session ends.
func (l *Link) Dial(ctx context.Context) (context.Context, *grpc.ClientConn, error) {
	ctx, cancel := context.WithCancelCause(withCallMetadata(ctx, l.session.identity.currentCapability(), l.cluster))
	stop := context.AfterFunc(l.ctx, func() { cancel(errEnded) })
	context.AfterFunc(ctx, func() { stop() })
	if err := l.session.cfg.Dials.acquire(ctx, l.Addr); err != nil {
		cancel(err)
		return nil, nil, err
	}
	redialDelay := 2 * dialTimeout // never, since a second dial would reach the same node
	if l.IsBalanced() {
		redialDelay = minSilenceLimit
	}
	c, err := l.session.dialPastSilence(ctx, l.Addr, redialDelay)
	l.session.cfg.Dials.release(l.Addr)
	if err != nil {
		cancel(err)
		return nil, nil, err
	}
	context.AfterFunc(ctx, c.Close)
	return ctx, c.ClientConn, nil
}
