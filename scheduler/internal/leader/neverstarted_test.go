package leader

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// No hold ends by time in this test, so the second grant shows that the move has left none.
func TestMovedJobDoesNotWaitForItsOwnKey(t *testing.T) {
	c := newMovingCluster(t, 1)
	first := c.connectWithAllFeatures("first", 1)
	deployment := submit(&pb.JobSpec{}, "")
	deployment.GetSubmitJob().Concurrency = &pb.Concurrency{Key: "deploy", Most: 1}
	c.mustPropose(deployment)
	lease := first.awaitGrant().Lease
	second := c.connectWithAllFeatures("second", 1)
	first.moveAway(lease)
	if g := second.awaitGrant(); g.LeashMs == 0 {
		t.Errorf("the grant has no renewal timeout: %v", g)
	}
}
