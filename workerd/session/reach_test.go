package session

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

// relayHandler redirects a plain session and relays one that asks to be relayed.
func relayHandler(leader string, l *sessiontest.Leader) func(sessiontest.Stream) error {
	return func(s sessiontest.Stream) error {
		p := &peekedStream{Stream: s}
		if first, err := p.peek(); err != nil {
			return err
		} else if !first.Hello.Relay {
			return sessiontest.Redirect(leader)(p)
		}
		return l.Serve(p)
	}
}

// peekedStream is a stream whose first message has already been read.
type peekedStream struct {
	sessiontest.Stream
	first *pb.WorkerMessage
}

func (p *peekedStream) peek() (*pb.WorkerMessage, error) {
	var err error
	p.first, err = p.Stream.Recv()
	return p.first, err
}

func (p *peekedStream) Recv() (*pb.WorkerMessage, error) {
	if m := p.first; m != nil {
		p.first = nil
		return m, nil
	}
	return p.Stream.Recv()
}

func TestRelayWhenLeaderIsUnreachable(t *testing.T) {
	for name, breakIt := range map[string]func(*sessiontest.Node){
		"black hole": (*sessiontest.Node).Cut,
		"refused":    (*sessiontest.Node).Kill,
	} {
		t.Run(name, func(t *testing.T) {
			c := sessiontest.Start(t, 2)
			l := sessiontest.NewLeader(c.Addresses()...)
			leader, follower := c.Nodes[0], c.Nodes[1]
			follower.OnSession(relayHandler(leader.Addr, l))
			breakIt(leader)
			w := startSession(t, c, nil)
			hello := receiveWithin(t, l.Hellos, "a relayed session")
			if link, err := w.WaitLink(t.Context()); err != nil || !hello.Relay || !link.Relay || link.Addr != follower.Addr {
				t.Errorf("hello %v, link %+v, %v", hello, link, err)
			}
		})
	}
}

func TestRelayedSessionReturnsToLeader(t *testing.T) {
	c := sessiontest.Start(t, 2)
	leader, follower := c.Nodes[0], c.Nodes[1]
	l := sessiontest.NewLeader(c.Addresses()...)
	leader.OnSession(l.Serve)
	follower.OnSession(relayHandler(leader.Addr, l))
	leader.Cut()
	startSession(t, c, func(s *Session) { s.timing.directProbeInterval = 50 * time.Millisecond })
	if hello := receiveWithin(t, l.Hellos, "a relayed session"); !hello.Relay {
		t.Fatalf("first hello: %v", hello)
	}
	leader.Heal()
	for receiveWithin(t, l.Hellos, "a direct session").Relay {
		// Skip relayed hellos: on a busy machine, the first direct attempt may fail.
	}
}

func TestSessionLeavesSilentLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := sessiontest.Start(t, 2)
	leader, follower := c.Nodes[0], c.Nodes[1]
	a, b := sessiontest.NewLeader(c.Addresses()...), sessiontest.NewLeader(c.Addresses()...)
	leader.OnSession(a.Serve)
	follower.OnSession(sessiontest.Redirect(leader.Addr))
	w := startSession(t, c, nil)
	receiveWithin(t, a.Hellos, "the first session")
	testenv.WaitUntil(t, "the welcome", func() bool { return w.Link() != nil })
	w.host.mu.Lock()
	w.host.running = []uint64{5}
	w.host.mu.Unlock()
	follower.OnSession(b.Serve)
	leader.Cut()
	if hello := receiveWithin(t, b.Hellos, "a session with the new leader"); len(hello.Running) != 1 {
		t.Errorf("hello says it runs %v", hello.Running)
	}
}

func TestSessionLeavesLeaderThatIgnoresHeartbeats(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	l.IgnoreHeartbeats = true
	c.Nodes[0].OnSession(l.Serve)
	startSession(t, c, nil)
	receiveWithin(t, l.Hellos, "the first session")
	receiveWithin(t, l.Hellos, "the second session")
}

func TestSessionSurvivesShortPartition(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	l.Welcome.HeartbeatMs, l.Welcome.LeaseTtlMs = 3000, 15000 // the default profile
	c.Nodes[0].OnSession(l.Serve)
	w := startSession(t, c, nil)
	receiveWithin(t, l.Hellos, "the session")
	testenv.WaitUntil(t, "a heartbeat", func() bool { n, _ := l.Beats(); return n > 0 })
	link := w.Link()
	c.Nodes[0].Cut()
	<-time.After(5 * time.Second) // This sleep is the duration of the partition, not a wait for an event.
	before, _ := l.Beats()
	c.Nodes[0].Heal()
	testenv.WaitUntil(t, "heartbeats after the cut", func() bool { n, _ := l.Beats(); return n > before+1 })
	if w.Link() != link {
		t.Error("the session was replaced")
	}
}

func TestSessionLearnsNewMembers(t *testing.T) {
	c := sessiontest.Start(t, 2)
	old, moved := sessiontest.NewLeader(), sessiontest.NewLeader()
	c.Nodes[0].OnSession(old.Serve)
	c.Nodes[1].OnSession(moved.Serve)
	startSession(t, c, nil, c.Nodes[0])
	receiveWithin(t, old.Hellos, "a session")
	c.Nodes[0].OnSession(sessiontest.Redirect(""))
	testenv.Must(t, old.Send(&pb.NodeMessage{HeartbeatAck: &pb.HeartbeatAck{Addresses: c.Addresses()}, Redirect: &pb.Redirect{}}))
	receiveWithin(t, moved.Hellos, "a session with the other node")
}
