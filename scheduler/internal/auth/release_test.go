package auth

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

func TestOnlyOldReleasesOfWeirAreRefused(t *testing.T) {
	f := newFixture(t)
	admin, _ := f.state.grant(t, &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_ADMIN})
	for agent, want := range map[string]string{
		"weir/0.12.0":         "this client runs weir 0.12.0, which is too old",
		"weir-worker/v0.6.0":  "this worker runs weir v0.6.0, which is too old",
		"weir-ocluster/0.9.0": "this gateway runs weir 0.9.0, which is too old",

		"weir/0.13.0": "", "weir-worker/0.13.0": "", "weir/dev": "", "deploy-bot/0.1.0": "", "": "",
	} {
		conn := f.conn(t, nil, grpc.WithUserAgent(agent))
		ctx := contextWithToken(t, admin)
		_, unaryErr := pb.NewJobServiceClient(conn).GetJob(ctx, &pb.GetJobRequest{})
		stream, streamErr := pb.NewJobServiceClient(conn).Watch(ctx, &pb.WatchRequest{})
		if streamErr == nil {
			_, streamErr = stream.Recv()
		}
		for _, err := range []error{unaryErr, streamErr} {
			isServed := status.Code(err) == codes.Unimplemented
			if isServed != (want == "") || !strings.Contains(err.Error(), want) {
				t.Errorf("%q gets %v, want %q", agent, err, want)
			}
		}
		// Without a status, an old weir status would call the nodes lost, and advise a recovery.
		if _, err := pb.NewMembershipClient(conn).Status(ctx, &pb.StatusRequest{}); status.Code(err) != codes.Unimplemented {
			t.Errorf("%q gets no status: %v", agent, err)
		}
	}

	oldNode := pb.NewMembershipClient(f.conn(t, f.node, grpc.WithUserAgent("weir/0.10.0")))
	if _, err := oldNode.Join(contextWithToken(t, capability.Token{}), &pb.JoinRequest{}); status.Code(err) != codes.Unimplemented {
		t.Errorf("a node gets %v", err)
	}
}
