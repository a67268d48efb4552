package auth

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

type openStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s openStream) Context() context.Context { return s.ctx }

// A restore gives ids to other capabilities, so only the token decides which streams may continue.
func TestEndRevokedStreamsAfterRestore(t *testing.T) {
	f := newFixture(t)
	own, id := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_ADMIN})
	for name, c := range map[string]struct {
		token           capability.Token
		id              string
		restores, stays bool
	}{
		"a token with a new id":       {own, "cap-99", false, true},
		"a lost token with a used id": {capability.NewToken(), id, false, false},
		"the restore itself":          {capability.NewToken(), "cap-98", true, true},
	} {
		md, _ := metadata.FromOutgoingContext(contextWithToken(t, c.token))
		s := newStream(openStream{ctx: metadata.NewIncomingContext(t.Context(), md)}, Identity{}, nil)
		s.restores = c.restores
		remove := f.guard.streams.registerStream(c.id, s)
		f.guard.EndRevokedStreams()
		if (s.ctx.Err() == nil) != c.stays {
			t.Errorf("%s: the stream ended with %v", name, context.Cause(s.ctx))
		}
		remove()
	}
}
