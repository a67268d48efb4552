//go:build linux

package clustertest

import (
	"crypto/tls"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

// The whole cluster stops and starts again from its disks.
func TestRestartFromDisk(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	ledger := runWorkload(t, c, 100, func() {})
	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	ledger.Verify(c.Admin)
}

func TestMembershipByOperators(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	follower := c.Followers()[0]
	cl := c.Client(c.Admin, follower)
	ctx := c.Context()
	c.Transfer(cl, follower)

	// A fourth node joins automatically, and is removed again.
	fourth := c.AddNode("n4")
	fourth.Start()
	c.Wait("n4 to vote", func() bool { return countVoters(c) == 4 })
	_, err := cl.Members().RemoveMember(ctx, &pb.RemoveMemberRequest{Member: "n4"})
	c.must(err)
	c.Wait("n4 to be gone", func() bool { return countVoters(c) == 3 })
	fourth.Stop()

	down := c.Followers()[0]
	down.Stop()
	c.Wait("the loss to be noticed", func() bool { // until then the leader would allow the removal
		return slices.ContainsFunc(c.Leader().Server.Store().Node().Members(), func(m raftnode.Member) bool {
			return m.Name == down.Name && m.Health == raftnode.Silent
		})
	})
	other := c.Followers()[0]
	_, err = c.Client(c.Admin).Members().RemoveMember(ctx, &pb.RemoveMemberRequest{Member: other.Name})
	if client.Reason(err) != reason.Refused || !strings.Contains(err.Error(), other.Name) {
		t.Errorf("the refusal is %v", err)
	}
	for _, want := range []string{"Membership/TransferLeadership target=to=" + follower.Name, "Membership/RemoveMember target=member=n4"} {
		if !strings.Contains(c.Log(), want) {
			t.Errorf("no audit line %q", want)
		}
	}
}

// The leader is removed like any other member, whichever node is asked, and the
// audit has it.
func TestTheLeaderIsRemoved(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	c.AddNode("n4").Start()
	c.Wait("n4 to vote", func() bool { return countVoters(c) == 4 })
	for _, ask := range []func() *Node{c.Leader, func() *Node { return c.Followers()[0] }} {
		leader := c.Leader()
		_, err := c.Client(c.Admin, ask()).Members().RemoveMember(c.Context(), &pb.RemoveMemberRequest{Member: leader.Name, Force: true})
		c.must(err)
		leader.Stop()
		list, err := c.Client(c.Admin, c.Followers()...).Admin().ListChanges(c.Context(), &pb.ListChangesRequest{})
		c.must(err)
		if last := list.Changes[len(list.Changes)-1]; last.Action != "member.remove" || last.Target != leader.Name {
			t.Errorf("the last change is %v", last)
		}
	}
	c.Wait("two voters", func() bool { return countVoters(c) == 2 })
}

// A Raft connection without a node certificate is refused in the handshake, and leaves an audit line.
func TestRaftNeedsANodeCertificate(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	config := mtls.PinnedConfig(c.Admin.Pins(), c.Nodes[0].Address, mtls.ProtoRaft)
	conn, err := tls.Dial("tcp", c.Nodes[0].Address, config)
	if err == nil {
		_, err = conn.Read(make([]byte, 1)) // with TLS 1.3 the server's alert comes now
		conn.Close()
	}
	if err == nil || mtls.Explain(err) == "" {
		t.Errorf("the connection ended with %v, %q", err, mtls.Explain(err))
	}
	c.Wait("the audit line", func() bool {
		return strings.Contains(c.Log(), "audit: refused") && strings.Contains(c.Log(), "weir tls cert create")
	})
}

// A caller with an invalid certificate also leaves an audit line, and is told what to do.
func TestBadCertificatesAreAudited(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	foreign, err := mtls.NewAuthority("another cluster", time.Hour)
	c.must(err)
	old := mtls.Request{Role: mtls.RoleNode, Name: "n7", Hosts: []string{"127.0.0.1"}, NotBefore: time.Now().Add(-2 * time.Hour), Valid: time.Hour}
	other := mtls.Request{Role: mtls.RoleNode, Name: "n8", Hosts: []string{"127.0.0.1"}, Valid: time.Hour}
	for name, try := range map[string]struct {
		from    *mtls.Authority
		request mtls.Request
		heard   string
		audited string
	}{
		"expired":       {c.ca, old, "has expired", "certificate of n7 has expired"},
		"of another CA": {foreign, other, "CA", "certificate of n8 is signed by another CA"},
	} {
		t.Run(name, func(t *testing.T) {
			pair, err := try.from.Issue(try.request)
			c.must(err)
			own, err := pair.TLS()
			c.must(err)
			config := mtls.PinnedConfig(c.Admin.Pins(), c.Nodes[0].Address, mtls.ProtoGRPC)
			// Whatever authorities the server names, present this certificate.
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil }
			conn, err := tls.Dial("tcp", c.Nodes[0].Address, config)
			if err == nil {
				_, err = conn.Read(make([]byte, 1))
				conn.Close()
			}
			if text := mtls.Explain(err); !strings.Contains(text, try.heard) {
				t.Errorf("the caller hears %v: %q", err, text)
			}
			c.Wait("the audit line", func() bool {
				for line := range strings.Lines(c.Log()) {
					if strings.Contains(line, "audit: refused") && strings.Contains(line, try.audited) {
						return true
					}
				}
				return false
			})
		})
	}
}
