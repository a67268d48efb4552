package auth

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// A stream ends when its capability is revoked, although its handler is blocked
// receiving from a client that says nothing.
func TestRevocationEndsStreams(t *testing.T) {
	for name, revoke := range map[string]func(*Guard, string){
		"event":       func(g *Guard, id string) { g.EndStreamsOf(id) },
		"lost events": func(g *Guard, _ string) { g.EndRevokedStreams() },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			c := &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "ci"}
			token, id := f.state.grant(t, c)
			other, _ := f.state.grant(t, c)
			client := pb.NewJobServiceClient(f.conn(t, nil))
			open := func(ctx int) pb.JobService_SubmitStreamClient {
				use := token
				if ctx == 1 {
					use = other
				}
				s, err := client.SubmitStream(contextWithToken(t, use))
				testenv.Must(t, err)
				testenv.Must(t, s.Send(&pb.SubmitRequest{Pool: "wait"}))
				return s
			}
			mine := open(0)
			handler := testenv.Receive(t, f.sent)
			theirs := open(1)
			stays := testenv.Receive(t, f.sent)

			f.state.revoke(t, id)
			revoke(f.guard, id) // Run is not running, so end the streams directly
			if _, err := mine.Recv(); err == nil || !strings.Contains(err.Error(), "capability "+id+" was revoked") {
				t.Errorf("the stream ended with %v", err)
			}
			testenv.Receive(t, handler.Done())
			if stays.Err() != nil {
				t.Error("another capability's stream has ended too")
			}
			testenv.Must(t, theirs.CloseSend())
			if !strings.Contains(f.audit.String(), "streams ended: capability="+id) {
				t.Errorf("no audit line in %q", f.audit)
			}
			f.guard.EndRevokedStreams() // leaves valid streams alone
			if n := len(f.guard.streams.capabilityIDs()); n > 1 {
				t.Errorf("%d capabilities have streams", n)
			}
		})
	}
}

// A capability that is revoked between the look-up and the registration of its stream must not slip
// through: the guard checks again after registering.
func TestRevokedWhileOpening(t *testing.T) {
	f := newFixture(t)
	_, id := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	if f.guard.IsRevoked(id) {
		t.Error("a good capability is revoked")
	}
	f.state.revoke(t, id)
	if !f.guard.IsRevoked(id) || !f.guard.IsRevoked("cap-99") || f.guard.IsRevoked("") {
		t.Error("isRevoked is wrong")
	}
}

// A stream that was opened with a capability this node did not know yet ends on revocation, once it
// has been confirmed.
func TestConfirmedStreamEndsOnRevocation(t *testing.T) {
	f := newFixture(t)
	f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_READ})
	f.leads = false
	token := capability.NewToken()
	s, err := pb.NewJobServiceClient(f.conn(t, nil)).SubmitStream(contextWithToken(t, token))
	testenv.Must(t, err)
	testenv.Must(t, s.Send(&pb.SubmitRequest{Pool: "wait"}))
	handler := testenv.Receive(t, f.sent)
	if kind := From(handler).Kind; kind != Unverified {
		t.Fatalf("the stream is %v", kind)
	}
	f.leads = true
	method := pb.JobService_SubmitStream_FullMethodName
	if _, err := f.guard.Confirm(handler, method); err == nil || !strings.Contains(err.Error(), "does not know the capability's token") {
		t.Errorf("an unknown token is confirmed: %v", err)
	}
	id := f.state.grantToken(t, token, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_SUBMIT, Client: "ci"})
	confirmed, err := f.guard.Confirm(handler, method)
	if err != nil || From(confirmed).Capability != id {
		t.Fatalf("confirmed as %v, %v", From(confirmed), err)
	}
	f.state.revoke(t, id)
	f.guard.EndStreamsOf(id)
	if _, err := s.Recv(); err == nil || !strings.Contains(err.Error(), "capability "+id+" was revoked") {
		t.Errorf("the stream ended with %v", err)
	}
	testenv.Receive(t, handler.Done())
	f.guard.Wait()
	if open := f.guard.streams.capabilityIDs(); len(open) > 0 {
		t.Errorf("streams of %q are left", open)
	}
	if _, err := f.guard.Confirm(handler, method); err == nil || len(f.guard.streams.capabilityIDs()) > 0 {
		t.Errorf("a stream that has ended is confirmed: %v", err)
	}
}
