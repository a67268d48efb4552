package fleet

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestUpgradeStopsAtOldReleases(t *testing.T) {
	expectUntouched := func(w *world) {
		for _, s := range slices.Concat(w.nodes, w.workers) {
			w.expect(s.starts == 0 && s.installed == oldBuild && s.lockedBy == nil, "%s was changed", s.name)
		}
	}
	runInWorld(t, "node", func(w *world) {
		w.nodes[1].process.Build = earlyBuild
		w.expectFailure(w.upgrade(), cmdenv.ExitUsage, "node n2 runs weir 0.12.0", "upgrade the nodes to 0.13.0 first", "Nothing has been changed")
		expectUntouched(w)
	})
	runInWorld(t, "connected worker", func(w *world) {
		w.workers[1].process.Build = earlyBuild
		w.expectFailure(w.upgrade(), cmdenv.ExitUsage, "would refuse", w.workers[1].name+" runs weir 0.12.0", "Nothing has been changed")
		expectUntouched(w)
	})
}

// The upgrade itself replaces the programs of those.
func TestUpgradeAcceptsOldWorkerAndNodeThatAreDown(t *testing.T) {
	testenv.Must(t, checkClusterReleases(&pb.StatusOfNodes{
		Nodes:   []*pb.StatusOfNode{{Error: "connection refused"}},
		Workers: []*pb.Worker{{Version: "0.12.0"}, {Version: "0.13.0", Connected: true}},
	}))
}
