package auth

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func TestRefusalsNameTheRemedyAndAreAudited(t *testing.T) {
	f := newFixture(t)
	read, _ := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	gone, id := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	f.state.revoke(t, id)
	jobs := pb.NewJobServiceClient(f.conn(t, nil))
	for name, c := range map[string]struct {
		ctx        context.Context
		want, line string
	}{
		"no token":      {contextWithToken(t, capability.Token{}), "the call has no capability", "who=unknown"},
		"unknown token": {contextWithToken(t, capability.NewToken()), "weir cap create", "kind=unauthenticated"},
		"revoked":       {contextWithToken(t, gone), "ask for a new one (weir cap create)", "who=" + id},
		"wrong kind":    {contextWithToken(t, read), "it needs a capability of kind admin, operator or submit (weir cap create)", "kind=denied"},
		"wrong scheme": {metadata.AppendToOutgoingContext(contextWithToken(t, capability.Token{}),
			reason.MetaAuthorization, "Basic eA=="), "Bearer TOKEN", "kind=unauthenticated"},
		"cut off": {metadata.AppendToOutgoingContext(contextWithToken(t, capability.Token{}),
			reason.MetaAuthorization, "Bearer "+read.Reveal()[:20]), "cut off or mistyped", "kind=unauthenticated"},
		"wrong cluster": {contextWithToken(t, read, reason.MetaClusterID, "cluster-b"), "belongs to cluster \"cluster-b\"", "kind=wrong_cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := jobs.Submit(c.ctx, &pb.SubmitRequest{})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("have %v, want %q", err, c.want)
			}
			line := f.audit.last()
			for _, want := range []string{"audit", "refused", "remote=127.0.0.1:", "JobService/Submit", c.line} {
				if !strings.Contains(line, want) {
					t.Errorf("audit line %q lacks %q", line, want)
				}
			}
		})
	}
	for _, token := range []capability.Token{read, gone} {
		for _, secret := range []string{token.Reveal(), token.Reveal()[:20], hexHash(token)} {
			if strings.Contains(f.audit.String(), secret) {
				t.Errorf("the audit log contains a secret")
			}
		}
	}
}

// A node whose state cannot be trusted serves only other nodes, and requests for its own status.
func TestUnfitNodeDoesNotServe(t *testing.T) {
	f := newFixture(t)
	admin, _ := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_ADMIN})
	f.guard.Unfit = func() string { return "its state differs" }
	conn := f.conn(t, nil)
	_, err := pb.NewAdminServiceClient(conn).ListPools(contextWithToken(t, admin), &pb.ListPoolsRequest{Stale: true})
	if err == nil || !strings.Contains(err.Error(), "node n1 does not serve: its state differs") {
		t.Errorf("a stale read: %v", err)
	}
	if _, err := pb.NewMembershipClient(conn).Status(contextWithToken(t, admin), &pb.StatusRequest{}); status.Code(err) != codes.Unimplemented {
		t.Errorf("the node's status: %v", err)
	}
	if _, err := pb.NewMembershipClient(f.conn(t, f.node)).Hello(t.Context(), &pb.HelloRequest{}); status.Code(err) != codes.Unimplemented {
		t.Errorf("another node: %v", err)
	}
}

// A node without a state knows no capabilities, so it must not report the caller's as invalid.
func TestEmptyNodeDoesNotBlameCapability(t *testing.T) {
	f := newFixture(t)
	f.leads = false
	_, err := f.guard.Confirm(incomingContext("Bearer "+capability.NewToken().Reveal()), pb.Membership_Status_FullMethodName)
	if err == nil || !strings.Contains(err.Error(), "node n1 is empty") || !strings.Contains(err.Error(), "capabilities: it waits for n2") {
		t.Errorf("have %v", err)
	}
	if line := f.audit.last(); !strings.Contains(line, "kind="+reason.Empty) {
		t.Errorf("audit line %q", line)
	}
	f.empty = false // the node has a Raft log that no majority has confirmed yet
	_, err = f.guard.Confirm(incomingContext("Bearer "+capability.NewToken().Reveal()), pb.Membership_Status_FullMethodName)
	if err == nil || strings.Contains(err.Error(), "is empty") || !strings.Contains(err.Error(), "node n1 has its data, but no majority has confirmed it") {
		t.Errorf("have %v", err)
	}
}

// A follower may not know a new capability yet. It defers unknown tokens to the leader instead of
// deciding itself, but never lets a revoked one pass.
func TestFollowerDefersUnknownTokens(t *testing.T) {
	f := newFixture(t)
	f.leads = false
	gone, id := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	f.state.revoke(t, id)
	unknown := incomingContext("Bearer " + capability.NewToken().Reveal())
	got, err := f.guard.admitCall(unknown, pb.JobService_Submit_FullMethodName)
	if err != nil || got.Kind != Unverified {
		t.Errorf("an unknown token is %v, %v; want unverified", got.Kind, err)
	}
	if _, err := f.guard.Confirm(unknown, pb.JobService_Submit_FullMethodName); err == nil {
		t.Error("an unknown token was confirmed")
	}
	if _, err := f.guard.admitCall(unknown, pb.NodeService_LogStatus_FullMethodName); err == nil {
		t.Error("an unknown token was let through to what only nodes may call")
	}
	if _, err := f.guard.admitCall(incomingContext("Bearer "+gone.Reveal()), pb.JobService_GetJob_FullMethodName); err == nil {
		t.Error("a revoked token was deferred")
	}
	if _, err := f.guard.admitCall(context.Background(), pb.JobService_GetJob_FullMethodName); err == nil {
		t.Error("a call without token was deferred")
	}
}

func TestGuardCatchesUpBeforeItRefuses(t *testing.T) {
	f := newFixture(t)
	f.leads = false
	f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_ADMIN})
	token := capability.NewToken()
	f.catchUp = func() error {
		f.state.grantToken(t, token, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
		return nil
	}
	if _, err := f.guard.Confirm(incomingContext("Bearer "+token.Reveal()), pb.Membership_Status_FullMethodName); err != nil {
		t.Error(err)
	}
}

// A node that believes that it leads may have been replaced, so the same holds for it.
func TestGuardThatCannotCatchUpRefusesNobodyForGood(t *testing.T) {
	f := newFixture(t)
	read, _ := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	revoked, id := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	f.state.revoke(t, id)
	f.catchUp = func() error { return errors.New("cut off") }
	otherCluster := metadata.Pairs(reason.MetaAuthorization, "Bearer "+read.Reveal(), reason.MetaClusterID, "cluster-b")
	for name, c := range map[string]struct {
		ctx  context.Context
		want fsm.Kind
	}{
		"unknown token": {incomingContext("Bearer " + capability.NewToken().Reveal()), reason.NoLeader},
		"revoked":       {incomingContext("Bearer " + revoked.Reveal()), reason.NoLeader},
		"other cluster": {metadata.NewIncomingContext(t.Context(), otherCluster), reason.NoLeader},
		// No state changes these:
		"mistyped":   {incomingContext("Bearer x"), reason.Unauthenticated},
		"wrong kind": {incomingContext("Bearer " + read.Reveal()), reason.Denied},
	} {
		_, err := f.guard.admitCall(c.ctx, pb.JobService_Submit_FullMethodName)
		if refusal, ok := errors.AsType[*fsm.Refusal](err); !ok || refusal.Kind != c.want {
			t.Errorf("%s: have %v, want %s", name, err, c.want)
		}
	}
}

// A follower that replays its log may end a stream because of a revocation that a restore has undone.
func TestOldRevocationDoesNotEndAStreamForGood(t *testing.T) {
	f := newFixture(t)
	f.leads = false
	token, id := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "ci"})
	s, err := pb.NewJobServiceClient(f.conn(t, nil)).SubmitStream(contextWithToken(t, token))
	testenv.Must(t, err)
	testenv.Must(t, s.Send(&pb.SubmitRequest{Pool: "wait"}))
	testenv.Receive(t, f.sent)
	f.guard.EndStreamsOf(id)
	if _, err := s.Recv(); err == nil || !strings.Contains(err.Error(), "cannot decide this call") {
		t.Errorf("the stream ended with %v", err)
	}
}

func incomingContext(authorization string) context.Context {
	return metadata.NewIncomingContext(context.Background(), metadata.Pairs(reason.MetaAuthorization, authorization))
}

// Only a node is trusted to say on whose behalf it calls.
func TestForwardedForIsTrustedFromNodesOnly(t *testing.T) {
	f := newFixture(t)
	token, _ := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	ctx := contextWithToken(t, token, reason.MetaForwardedFor, "192.0.2.9:1234")
	for name, c := range map[string]struct {
		client pb.JobServiceClient
		want   string
	}{
		"client": {pb.NewJobServiceClient(f.conn(t, nil)), "remote=127.0.0.1:"},
		"node":   {pb.NewJobServiceClient(f.conn(t, f.node)), "remote=192.0.2.9:1234"},
	} {
		if _, err := c.client.Submit(ctx, &pb.SubmitRequest{}); err == nil {
			t.Fatalf("%s: a read-only capability submits", name)
		}
		if line := f.audit.last(); !strings.Contains(line, c.want) {
			t.Errorf("%s: audit line %q lacks %q", name, line, c.want)
		}
	}
}

// The token decides, even alongside a node's certificate: a forwarded call does not gain the node's
// rights.
func TestTokenOverridesCertificate(t *testing.T) {
	f := newFixture(t)
	token, _ := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	_, err := pb.NewNodeServiceClient(f.conn(t, f.node)).LogStatus(contextWithToken(t, token), &pb.LogStatusRequest{})
	if err == nil || !strings.Contains(err.Error(), "acting as a node is not allowed with a read capability: it needs a node certificate") {
		t.Errorf("have %v, want a refusal", err)
	}
}

func TestChangesAreAudited(t *testing.T) {
	f := newFixture(t)
	admin, id := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_ADMIN})
	client := pb.NewAdminServiceClient(f.conn(t, nil))
	secret := capability.NewToken()
	_, err := client.CreateCapability(contextWithToken(t, admin), &pb.CreateCapabilityRequest{
		Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "ci", Pools: []string{"a", "b"}, TokenSha256: []byte(secret.Hash()),
	})
	if err == nil {
		t.Fatal("the service is implemented")
	}
	line := f.audit.last()
	for _, want := range []string{"change failed", "who=" + id, "CreateCapability", "kind=CAPABILITY_SUBMIT client=ci pools=a,b"} {
		if !strings.Contains(line, want) {
			t.Errorf("audit line %q lacks %q", line, want)
		}
	}
	if strings.Contains(line, secret.Hash()) {
		t.Error("the audit line contains the token's hash")
	}
}

func TestAccessWithinMethods(t *testing.T) {
	mine, theirs := &fsm.Job{
		ID:         1,
		Pool:       "p",
		Submission: &fsm.Submission{Client: "ci"},
	}, &fsm.Job{ID: 2, Pool: "q", Submission: &fsm.Submission{Client: "other"}}
	for name, c := range map[string]struct {
		id                Identity
		seesMine, seesOwn bool
	}{
		"admin":              {Identity{Kind: Admin}, true, true},
		"operator":           {Identity{Kind: Operator}, true, true},
		"read-only":          {Identity{Kind: Read}, true, true},
		"read-only of q":     {Identity{Kind: Read, Pools: []string{"q"}}, false, true},
		"submit":             {Identity{Kind: Submit, Client: "ci"}, true, false},
		"submit for p":       {Identity{Kind: Submit, Client: "ci", Pools: []string{"p"}}, true, false},
		"submit for q":       {Identity{Kind: Submit, Client: "ci", Pools: []string{"q"}}, false, false},
		"node":               {Identity{Kind: Node, Node: "n1"}, true, true},
		"worker":             {Identity{Kind: Worker, Pools: []string{"p"}}, false, false},
		"unverified":         {Identity{Kind: Unverified}, false, false},
		"outside of a call":  {From(context.Background()), false, false},
		"nobody of a client": {Identity{Client: "ci"}, false, false},
	} {
		if got := c.id.MaySee(fsm.New(), mine) == nil; got != c.seesMine {
			t.Errorf("%s sees job 1: %v", name, got)
		}
		if got := c.id.MaySee(fsm.New(), theirs) == nil; got != c.seesOwn {
			t.Errorf("%s sees job 2: %v", name, got)
		}
	}
}

func TestSubmitsFor(t *testing.T) {
	submit, operator := Identity{Kind: Submit, Client: "ci"}, Identity{Kind: Operator}
	for _, c := range []struct {
		id          Identity
		asked, want string // an empty want means that the submit is refused
	}{
		{submit, "", "ci"}, {submit, "ci", "ci"}, {submit, "other", ""}, {operator, "ci", "ci"}, {operator, "", ""},
	} {
		got, err := c.id.SubmitsFor(c.asked)
		if got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%v for %q: %q, %v", c.id.Kind, c.asked, got, err)
		}
	}
}
