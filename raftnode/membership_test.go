package raftnode

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// dialMembership returns a client of the node's membership service that presents the given
// identity.
func (n *testNode) dialMembership(as *mtls.Node) pb.MembershipClient {
	conn, err := grpc.NewClient("passthrough:///"+n.addr, grpc.WithTransportCredentials(as.Dialing()))
	must(n.cluster.t, err)
	n.cluster.t.Cleanup(func() { conn.Close() })
	return pb.NewMembershipClient(conn)
}

func TestMembershipService(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	leader := c.leader()
	others := c.followers(leader)
	call := func(n *testNode) pb.MembershipClient { return n.dialMembership(others[0].tls) }

	hello, err := call(leader).Hello(t.Context(), &pb.HelloRequest{Name: others[0].name, NowMs: time.Now().UnixMilli()})
	must(t, err)
	if hello.ClusterId != string(leader.node.ClusterID()) || hello.LeaderAddress != leader.addr || !strings.Contains(hello.Says, "leader") {
		t.Fatalf("%v", hello)
	}
	if _, err := call(leader).Hello(t.Context(), &pb.HelloRequest{Name: "another", NowMs: time.Now().UnixMilli()}); status.Code(err) != codes.PermissionDenied {
		t.Fatalf("a caller with another's name: %v", err)
	}
	if _, err := call(leader).Hello(t.Context(), &pb.HelloRequest{Name: others[0].name, NowMs: 1}); status.Code(err) != codes.FailedPrecondition {
		t.Fatalf("a caller with another clock: %v", err)
	}
	reply, err := call(others[1]).Join(t.Context(), &pb.JoinRequest{NodeId: "x", Name: others[0].name, Address: others[0].addr})
	must(t, err)
	if reply.Added || reply.LeaderAddress != leader.addr {
		t.Fatalf("a follower lets join: %v", reply)
	}
	reply, err = call(leader).Join(t.Context(), &pb.JoinRequest{NodeId: "x", Name: others[0].name, Address: others[0].addr})
	must(t, err)
	if reply.Added || !strings.Contains(reply.Why, "is alive") {
		t.Fatalf("a living node's place was given away: %v", reply)
	}
	if _, err := call(others[1]).ListMembers(t.Context(), &pb.ListMembersRequest{}); status.Code(err) != codes.Unavailable {
		t.Fatalf("a follower lists without stale: %v", err)
	}
	list, err := call(leader).ListMembers(t.Context(), &pb.ListMembersRequest{})
	must(t, err)
	if len(list.Members) != 3 || list.Members[0].Suffrage != "voter" {
		t.Fatalf("%v", list)
	}
	if _, err := call(leader).RemoveMember(t.Context(), &pb.RemoveMemberRequest{Member: "nobody"}); status.Code(err) != codes.NotFound {
		t.Fatal(err)
	}
	moved, err := call(leader).TransferLeadership(t.Context(), &pb.TransferLeadershipRequest{To: others[0].name})
	must(t, err)
	if moved.Leader != others[0].name {
		t.Fatalf("%v leads", moved.Leader)
	}
	st, err := call(others[0]).Status(t.Context(), &pb.StatusRequest{})
	must(t, err)
	if st.State != "leader" || len(st.Members) != 3 {
		t.Fatalf("%v", st)
	}
}

func TestFailedTransferIsRefusedWithItsReason(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	leader := c.leader()
	away := c.followers(leader)[0]
	c.net.cut(away.addr)
	defer c.net.heal(away.addr)
	_, err := leader.dialMembership(leader.tls).TransferLeadership(t.Context(), &pb.TransferLeadershipRequest{To: away.name})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "leadership was not transferred: ") {
		t.Fatalf("transfer to a node that is cut off: %v", err)
	}
	if details := status.Convert(err).Details(); len(details) != 1 || details[0].(*errdetails.ErrorInfo).Reason != reason.Refused {
		t.Fatalf("%v", details)
	}
}

func TestAddMemberSaysWhatIsMissing(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.startAll()
	node := c.leader()
	for want, req := range map[string]*pb.AddMemberRequest{
		"node id": {Name: "n2", Address: "127.0.0.1:1"},
		"name":    {NodeId: "x", Address: "127.0.0.1:1"},
		"address": {NodeId: "x", Name: "n2"},
	} {
		_, err := node.dialMembership(node.tls).AddMember(t.Context(), req)
		if status.Code(err) != codes.InvalidArgument || !strings.Contains(err.Error(), want) {
			t.Errorf("without %s: %v", want, err)
		}
	}
}

func TestAddMemberByHand(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.propose("a")
	first := c.nodes[0]
	added := c.add("n2")
	c.tune = func(c *Config) { c.Join, c.BootstrapExpect = nil, 0 }
	added.start()
	eventually(t, "it to say how it is added", func() error {
		if why := added.node.Status().Why; !strings.Contains(why, "weir raft add "+string(added.node.ID())+" "+added.addr+" --name n2") {
			return errors.New(why)
		}
		return nil
	})
	m, err := first.dialMembership(first.tls).AddMember(t.Context(), &pb.AddMemberRequest{
		NodeId: string(added.node.ID()), Name: "n2", Address: added.addr, Voter: true,
	})
	must(t, err)
	if m.Member.Suffrage != "voter" {
		t.Fatalf("%v", m)
	}
	c.converge("a")
}
