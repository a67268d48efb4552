package leader

import (
	"testing"

	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/proto/pb"
)

func TestGrantSaysWhetherAGatewayHasSubmittedTheJob(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	worker := c.connect(workerHello("w", 2))
	for key, want := range map[string]bool{gatewayjob.KeyPrefix + "1": true, "other": false} {
		command := submit(&pb.JobSpec{CancelOnDisconnect: true}, "")
		command.GetSubmitJob().Key = &pb.RequestKey{Id: key, CreatedMs: c.store.Now()}
		c.mustPropose(command)
		if g := worker.awaitGrant(); g.FromGateway == nil || *g.FromGateway != want {
			t.Errorf("with the key %q, the grant is %v", key, g)
		}
	}
}
