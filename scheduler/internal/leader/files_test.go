package leader

import (
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

func TestWithheldJobsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	var isGatewayBack atomic.Bool
	config := noExpiry
	config.AwaitsGateway = func(*fsm.Job) bool { return !isGatewayBack.Load() }
	c := newCluster(t, config)
	w := c.connect(workerHello("w", 1))
	c.submit(&pb.JobSpec{})
	urgent := c.submit(&pb.JobSpec{Urgent: true})
	term := c.term()
	c.eventually("both jobs are withheld", func() bool {
		term.mu.Lock() // so that the gateway does not return in the middle of an upkeep
		defer term.mu.Unlock()
		isGatewayBack.Store(len(term.withheld) == 2)
		return isGatewayBack.Load()
	})
	if g := w.awaitGrant(); g.Job != uint64(urgent) {
		t.Errorf("granted job %d, want the urgent job %d", g.Job, urgent)
	}
}
