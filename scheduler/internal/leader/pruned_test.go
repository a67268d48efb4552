package leader

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

func TestPrunedHintsAreForgotten(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	c.submit(&pb.JobSpec{CacheHint: "h"})
	lease := w.awaitGrant().Lease
	w.finish(lease, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	known := func() (names []string) {
		c.store.View(func(s *fsm.State) {
			for h := range s.HintWorkers("p", "h") {
				names = append(names, h.Worker)
			}
		})
		return names
	}
	if !slices.Equal(known(), []string{"w"}) {
		t.Fatalf("known to have it: %v", known())
	}
	w.sendToLeader(&pb.WorkerMessage{Pruned: []*pb.PrunedHint{{Hint: "h", Lease: lease}}})
	w.await("the acknowledgement", func() bool { return len(w.pruned) > 0 })
	if w.pruned[0].Hint != "h" || w.pruned[0].Lease != lease || len(known()) > 0 {
		t.Errorf("acknowledged %v, known to have it %v", w.pruned, known())
	}
	w.hangUp()
	id := c.submit(&pb.JobSpec{CacheHint: "h"})
	if _, _, details, err := c.explain(id); err != nil || !slices.Contains(details, `no worker has a cache for its hint "h"`) {
		t.Errorf("explained with %q, %v", details, err)
	}
}
