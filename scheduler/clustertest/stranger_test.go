//go:build linux

package clustertest

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A follower cannot tell what an unknown token is for. A caller that opens a worker's streams with one, and
// says hello only once that node is the leader, is still refused.
func TestAStrangerWaitsForANodeToLead(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	c.NewPool("p", nil)
	next := c.Followers()[0]
	conn := rawConn(t, c, c.Admin, next)
	unknown := metadata.AppendToOutgoingContext(c.Context(), reason.MetaAuthorization, "Bearer "+capability.NewToken().Reveal())
	session, err := pb.NewWorkerServiceClient(conn).Session(unknown)
	c.must(err)
	logs, err := pb.NewWorkerServiceClient(conn).ShipLogs(unknown)
	c.must(err)
	c.Wait("the follower to answer a call that came after the streams", func() bool { // it may not know the capability yet
		return errorOf(pb.NewMembershipClient(conn).Status(withBearerToken(c.Context(), c.Admin), &pb.StatusRequest{})) == nil
	})

	c.Transfer(c.Client(c.Admin), next)
	c.must(session.Send(&pb.WorkerMessage{Hello: &pb.WorkerHello{
		Pool:        "p",
		Name:        "stranger",
		InstanceKey: bytes.Repeat([]byte("k"), 32),
		Slots:       1,
		BootId:      "b",
	}}))
	if m, err := session.Recv(); client.Reason(err) != reason.Unauthenticated {
		t.Errorf("the session of a stranger: %v, %v", m, err)
	}
	c.must(logs.Send(&pb.LogUp{Hello: &pb.LogHello{Pool: "p", Name: "stranger", InstanceKey: bytes.Repeat([]byte("k"), 32)}}))
	if m, err := logs.Recv(); client.Reason(err) != reason.Unauthenticated {
		t.Errorf("the logs of a stranger: %v, %v", m, err)
	}
	next.Server.Store().View(func(s *fsm.State) {
		for w := range s.Workers("p") {
			t.Errorf("worker %v was registered", w)
		}
	})
}

// A worker that reaches only a follower has both its streams relayed. They end
// within a second of the revocation of its capability.
func TestRevocationEndsRelayedStreams(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	c.NewPool("p", nil)
	workers := 0
	testenv.CheckFastestTry(t, "the end of both streams", time.Second, func() time.Duration {
		workers++
		return revokeRelayed(t, c, fmt.Sprint("far", workers))
	})
}

// revokeRelayed revokes the capability of a worker with relayed streams, and returns how long the
// streams took to end.
func revokeRelayed(t *testing.T, c *Cluster, name string) (took time.Duration) {
	cap, id := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{"p"}})
	key := bytes.Repeat([]byte("k"), 32)
	service := pb.NewWorkerServiceClient(rawConn(t, c, cap, c.Followers()[0]))
	session, err := service.Session(withBearerToken(c.Context(), cap))
	c.must(err)
	c.must(session.Send(&pb.WorkerMessage{Hello: &pb.WorkerHello{Pool: "p", Name: name, InstanceKey: key, Slots: 1, BootId: "b", Relay: true}}))
	first, err := session.Recv()
	if err != nil || first.Welcome == nil {
		t.Fatalf("the session began with %v, %v", first, err)
	}
	logs, err := service.ShipLogs(withBearerToken(c.Context(), cap))
	c.must(err)
	c.must(logs.Send(&pb.LogUp{Hello: &pb.LogHello{Pool: "p", Name: name, InstanceKey: key, Relay: true}}))
	c.must(logs.Send(&pb.LogUp{Offers: []*pb.LogOffer{{Lease: 1, Job: 1, Attempt: 1}}}))
	ack, err := logs.Recv()
	if err != nil || len(ack.Acks) != 1 || !ack.Acks[0].Refused {
		t.Fatalf("the logs began with %v, %v", ack, err) // the leader knows no such lease
	}

	_, err = c.Client(c.Admin).Admin().RevokeCapability(c.Context(), &pb.RevokeCapabilityRequest{Id: id})
	c.must(err)
	begun := time.Now()
	for err = nil; err == nil; {
		_, err = session.Recv()
	}
	sessionErr := err
	for err = nil; err == nil; {
		_, err = logs.Recv()
	}
	took = time.Since(begun)
	for what, err := range map[string]error{"session": sessionErr, "logs": err} {
		if client.Reason(err) != reason.Unauthenticated {
			t.Errorf("the %s ended with %v", what, err)
		}
	}
	return took
}

// A client that pins another CA aborts the handshake. The node writes a limited number of audit lines about
// that.
func TestDistrustIsAuditedAndPaced(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	other, err := mtls.NewAuthority("another cluster", time.Hour)
	c.must(err)
	address := c.Nodes[0].Address
	const tries, written = 20, 5
	for range tries {
		conn, err := net.Dial("tcp", address)
		c.must(err)
		if err := tls.Client(conn, mtls.PinnedConfig([]mtls.Pin{mtls.Fingerprint(other.Cert)}, address, mtls.ProtoGRPC)).Handshake(); err == nil {
			t.Fatal("the client trusts a node of another CA")
		}
		_, _ = io.Copy(io.Discard, conn) // wait until the node has received the TLS alert
		conn.Close()
	}
	c.Wait("the audit", func() bool { return strings.Count(c.Log(), "does not trust this node's certificate") >= written })
	c.Nodes[0].Stop() // stopping writes the summary of the suppressed audit lines
	log := c.Log()
	if lines := strings.Count(log, "audit: refused: "); lines != written {
		t.Errorf("%d refusals have a line of their own, want %d", lines, written)
	}
	if !strings.Contains(log, "audit: refused again: ") || !strings.Contains(log, "more=15") {
		t.Errorf("the rest is not counted in:\n%s", log)
	}
}

// When a session is ended because the worker was silent, the worker is told why, and that it may
// reconnect. This holds for direct sessions and for those relayed by a follower.
func TestASilentWorkersSessionIsInterrupted(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	with := c.NewPool("p", &pb.PoolConfig{LeaseTtlMs: fsm.MinLeaseTTL})
	sessions := map[string]pb.WorkerService_SessionClient{}
	for name, n := range map[string]*Node{"direct": c.Leader(), "relayed": c.Followers()[0]} {
		session, err := pb.NewWorkerServiceClient(rawConn(t, c, with, n)).Session(withBearerToken(c.Context(), with))
		c.must(err)
		c.must(session.Send(&pb.WorkerMessage{Hello: &pb.WorkerHello{
			Pool: "p", Name: name, InstanceKey: bytes.Repeat([]byte(name[:1]), 32), Slots: 1, BootId: "b", Relay: true,
		}}))
		sessions[name] = session
	}
	for name, session := range sessions {
		var err error
		for err == nil { // the worker sends nothing more
			_, err = session.Recv()
		}
		if status.Code(err) != codes.Unavailable || client.Reason(err) != reason.Interrupted ||
			!strings.Contains(err.Error(), "the worker has been silent for ") {
			t.Errorf("%s: the session ended with %v", name, err)
		}
	}
}
