package session

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

func TestSessionCarriesStateBothWays(t *testing.T) {
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	auth := make(chan []string, 1)
	c.Nodes[0].OnSession(func(s sessiontest.Stream) error {
		md, _ := metadata.FromIncomingContext(s.Context())
		auth <- md.Get(reason.MetaAuthorization)
		return l.Serve(s)
	})
	w := startSession(t, c, nil)
	hello := receiveWithin(t, l.Hellos, "the hello")
	if hello.Pool != "p" || hello.Name != "w" || string(hello.InstanceKey) != "key" || hello.Slots != 2 ||
		hello.HighestLease != 99 || hello.BootId == "" || !hello.Status.GetReady() || hello.Relay {
		t.Errorf("hello: %v", hello)
	}
	if got := receiveWithin(t, auth, "the token"); len(got) != 1 || got[0] != "Bearer "+c.Capability(t).Token().Reveal() {
		t.Errorf("authorization: %d values", len(got))
	}

	testenv.Must(t, l.Send(&pb.NodeMessage{Grants: []*pb.Grant{{Lease: 7}}, Probe: &pb.Probe{Nonce: 42}}))
	nextWorkerMessage(t, l, "the probe's reply", func(m *pb.WorkerMessage) bool { return m.ProbeReply.GetNonce() == 42 })
	testenv.WaitUntil(t, "the grant", func() bool {
		w.host.mu.Lock()
		defer w.host.mu.Unlock()
		return slices.Equal(w.host.grants, []uint64{7})
	})
	w.host.mu.Lock()
	w.host.running = []uint64{7}
	w.host.mu.Unlock()
	w.Started(7)
	nextWorkerMessage(t, l, "started", func(m *pb.WorkerMessage) bool { return slices.Contains(m.Started, 7) })
	testenv.WaitUntil(t, "a heartbeat that names the lease", func() bool {
		_, running := l.Beats()
		return slices.Equal(running, []uint64{7})
	})
	w.host.finish(w.Session, 7)
	nextWorkerMessage(t, l, "the result", hasResultFor(7))
	w.StatusChanged()
	nextWorkerMessage(t, l, "the status", func(m *pb.WorkerMessage) bool { return m.Status.GetReady() })
}

func TestSessionFollowsRedirect(t *testing.T) {
	c := sessiontest.Start(t, 3)
	l := sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[0].OnSession(sessiontest.Redirect(c.Nodes[2].Addr))
	c.Nodes[2].OnSession(l.Serve)
	w := startSession(t, c, nil, c.Nodes[0])
	receiveWithin(t, l.Hellos, "a hello at the leader")
	link, err := w.WaitLink(t.Context())
	if err != nil || link.Addr != c.Nodes[2].Addr || link.Relay {
		t.Errorf("link: %+v, %v", link, err)
	}
}

func TestSessionSurvivesLeaderDeath(t *testing.T) {
	c := sessiontest.Start(t, 3)
	leaders := make([]*sessiontest.Leader, 3)
	for i := range leaders {
		leaders[i] = sessiontest.NewLeader(c.Addresses()...)
	}
	c.Nodes[0].OnSession(leaders[0].Serve)
	for _, follower := range c.Nodes[1:] {
		follower.OnSession(sessiontest.Redirect(c.Nodes[0].Addr))
	}
	w := startSession(t, c, nil, c.Nodes[0]) // The worker knows only one node, and learns the others from the welcome.
	receiveWithin(t, leaders[0].Hellos, "the first session")
	testenv.WaitUntil(t, "the welcome", func() bool { return w.Link() != nil })
	w.host.mu.Lock()
	w.host.running = []uint64{5}
	w.host.mu.Unlock()
	for round := range 6 {
		old, now := round%3, (round+1)%3
		c.Nodes[old].Kill() // The other nodes keep naming the dead node as leader for a while.
		other := (round + 2) % 3
		c.Nodes[now].OnSession(leaders[now].Serve)
		c.Nodes[other].OnSession(sessiontest.Redirect(c.Nodes[now].Addr))
		hello := receiveWithin(t, leaders[now].Hellos, "a session with the new leader")
		if len(hello.Running) != 1 || hello.Running[0].Lease != 5 {
			t.Fatalf("round %d: hello says it runs %v", round, hello.Running)
		}
		c.Nodes[old].OnSession(sessiontest.Redirect(c.Nodes[now].Addr))
		c.Nodes[old].Start(t)
	}
	w.host.mu.Lock()
	defer w.host.mu.Unlock()
	if len(w.host.stops) != 0 {
		t.Errorf("stops: %v", w.host.stops)
	}
}

func TestSessionFollowsLeadershipTransfer(t *testing.T) {
	c := sessiontest.Start(t, 2)
	a, b := sessiontest.NewLeader(c.Addresses()...), sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[0].OnSession(a.Serve)
	c.Nodes[1].OnSession(b.Serve)
	startSession(t, c, nil, c.Nodes[0])
	receiveWithin(t, a.Hellos, "the first session")
	testenv.Must(t, a.Send(&pb.NodeMessage{Redirect: &pb.Redirect{Leader: c.Nodes[1].Addr, Why: "transferred"}}))
	receiveWithin(t, b.Hellos, "a session with the new leader")
}

// Pruned hints are sent at once, in each new session, and repeatedly until acknowledged. Then the next
// batch follows.
func TestPrunedHintsAreSentUntilAcknowledged(t *testing.T) {
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[0].OnSession(l.Serve)
	w := startSession(t, c, func(s *Session) { s.timing.resendInterval = 100 * time.Millisecond })
	receiveWithin(t, l.Hellos, "the hello")
	w.host.mu.Lock()
	for lease := range uint64(maxPruned + 1) {
		w.host.pruned = append(w.host.pruned, &pb.PrunedHint{Hint: "h", Lease: lease})
	}
	w.host.mu.Unlock()
	w.Pruned()
	from := func(lease uint64) func(*pb.WorkerMessage) bool {
		return func(m *pb.WorkerMessage) bool { return len(m.Pruned) > 0 && m.Pruned[0].Lease == lease }
	}
	nextWorkerMessage(t, l, "what was pruned", from(0))
	nextWorkerMessage(t, l, "that again", from(0))
	c.Nodes[0].Kill()
	c.Nodes[0].Start(t)
	receiveWithin(t, l.Hellos, "another hello")
	m := nextWorkerMessage(t, l, "that in another session", from(0))
	testenv.Must(t, l.Send(&pb.NodeMessage{PrunedAcks: m.Pruned}))
	nextWorkerMessage(t, l, "the rest", from(maxPruned))
}

func TestResultsAreSentUntilAcknowledged(t *testing.T) {
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[0].OnSession(l.Serve)
	w := startSession(t, c, func(s *Session) { s.timing.resendInterval = 100 * time.Millisecond })
	receiveWithin(t, l.Hellos, "the hello")
	w.host.finish(w.Session, 3)
	nextWorkerMessage(t, l, "the result", hasResultFor(3))
	nextWorkerMessage(t, l, "the result again, in the same session", hasResultFor(3))
	c.Nodes[0].Kill()
	c.Nodes[0].Start(t)
	receiveWithin(t, l.Hellos, "the second session")
	nextWorkerMessage(t, l, "the result, in the next session", hasResultFor(3))
	testenv.Must(t, l.Send(&pb.NodeMessage{FinishAcks: []*pb.FinishAck{{Lease: 3, Recorded: true}}}))
	testenv.WaitUntil(t, "the acknowledgement", func() bool {
		w.host.mu.Lock()
		defer w.host.mu.Unlock()
		return len(w.host.results) == 0
	})
}

func TestResultsAreBatched(t *testing.T) {
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	w := startSession(t, c, nil)
	const n = 2000
	for lease := range uint64(n) {
		w.host.finish(w.Session, lease+1)
	}
	c.Nodes[0].OnSession(l.Serve)
	got, messages := 0, 0
	for got < n {
		m := nextWorkerMessage(t, l, "results", func(m *pb.WorkerMessage) bool { return len(m.Finished) > 0 })
		got += len(m.Finished)
		messages++
	}
	if limit := n/maxFinished + 1; messages > limit {
		t.Errorf("%d messages, want at most %d", messages, limit)
	}
}

func TestWrongClusterIsFatal(t *testing.T) {
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[0].OnSession(l.Serve)
	w := startSession(t, c, func(s *Session) { s.cluster = "another" })
	receiveWithin(t, w.done, "the end")
	refused, ok := errors.AsType[*RefusedError](w.err)
	if !ok || refused.Reason != reason.WrongCluster || !strings.Contains(refused.Error(), "--state-dir") {
		t.Errorf("ended with %v", w.err)
	}
}

func TestRevokedWorkerGivesUpWithReason(t *testing.T) {
	c := sessiontest.Start(t, 2)
	c.Nodes[0].OnSession(sessiontest.Refuse(codes.Unauthenticated, reason.Unauthenticated, "the capability was revoked: ask for a new one"))
	c.Nodes[1].OnSession(sessiontest.Redirect(c.Nodes[0].Addr)) // This node only redirects to the node that refuses.
	w := startSession(t, c, nil)
	receiveWithin(t, w.done, "the end")
	refused, ok := errors.AsType[*RefusedError](w.err)
	if !ok || refused.Reason != reason.Unauthenticated || !strings.Contains(refused.Error(), "ask for a new one") {
		t.Errorf("ended with %v", w.err)
	}
}

func TestRevocationEndsRunningSession(t *testing.T) {
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	revoke := make(chan struct{})
	c.Nodes[0].OnSession(func(s sessiontest.Stream) error {
		p := &peekedStream{Stream: s}
		if _, err := p.peek(); err != nil {
			return err
		}
		if err := s.Send(&pb.NodeMessage{Welcome: l.Welcome}); err != nil {
			return err
		}
		<-revoke
		return sessiontest.Refuse(codes.Unauthenticated, reason.Unauthenticated, "the capability was revoked")(p)
	})
	w := startSession(t, c, nil)
	testenv.WaitUntil(t, "the welcome", func() bool { return w.Link() != nil })
	c.Nodes[0].OnSession(func(s sessiontest.Stream) error {
		t.Error("it has asked again, as if another node might know better")
		return sessiontest.Refuse(codes.Unauthenticated, reason.Unauthenticated, "the capability was revoked")(s)
	})
	close(revoke)
	receiveWithin(t, w.done, "the end")
	refused, ok := errors.AsType[*RefusedError](w.err)
	if !ok || refused.Reason != reason.Unauthenticated {
		t.Errorf("ended with %v", w.err)
	}
}

func TestRefusalByLaggingNodeIsNotFatal(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := sessiontest.Start(t, 2)
	l := sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[0].OnSession(sessiontest.Refuse(codes.Unauthenticated, reason.Unauthenticated, "unknown capability"))
	c.Nodes[1].OnSession(l.Serve)
	startSession(t, c, func(s *Session) { s.route.preferred = c.Nodes[0].Addr })
	receiveWithin(t, l.Hellos, "a session with the other node")
}

func TestNameConflictIsRetried(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := sessiontest.Start(t, 1)
	l := sessiontest.NewLeader(c.Addresses()...)
	refusals := make(chan struct{}, 10)
	c.Nodes[0].OnSession(func(s sessiontest.Stream) error {
		refusals <- struct{}{}
		return sessiontest.Refuse(codes.AlreadyExists, reason.Conflict, "the name is bound to another instance key")(s)
	})
	startSession(t, c, nil)
	receiveWithin(t, refusals, "a refusal")
	receiveWithin(t, refusals, "another")
	c.Nodes[0].OnSession(l.Serve)
	receiveWithin(t, l.Hellos, "a session")
}

// A worker that is refused because its leases were fenced stops its builds.
func TestFencedRefusalStopsRunningAttempts(t *testing.T) {
	c := sessiontest.Start(t, 1)
	c.Nodes[0].OnSession(sessiontest.Refuse(codes.Aborted, reason.Fenced, "the name is another's"))
	w := startSession(t, c, func(s *Session) { s.host.(*fakeHost).running = []uint64{7, 9} })
	testenv.WaitUntil(t, "both are stopped", func() bool {
		w.host.mu.Lock()
		defer w.host.mu.Unlock()
		return len(w.host.stops) >= 2 && w.host.stops[0].Lease == 7 && w.host.stops[1].Reason == pb.StopReason_STOP_FENCED
	})
}
