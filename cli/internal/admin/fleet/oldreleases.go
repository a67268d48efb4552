package fleet

import (
	"errors"
	"fmt"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/proto/pb"
)

// checkNodeRelease returns an error if a node is too old to run beside this release. A node that is down, and so
// has no status, passes.
func checkNodeRelease(node *pb.NodeStatus) error {
	if node == nil || node.FeatureLevel >= release.BaseLevel {
		return nil
	}
	return fmt.Errorf("node %s runs weir %s, which does not know feature level %d and cannot run beside this release: %s",
		ui.Clean(node.Name), ui.Clean(node.Version), release.BaseLevel, release.UpgradeAdvice)
}

// checkClusterReleases returns an error if a node is too old for an upgrade, or if upgraded nodes would refuse a
// connected worker. Such a worker would exit, and lose its builds.
func checkClusterReleases(cluster *pb.StatusOfNodes) error {
	for _, n := range cluster.Nodes {
		if err := checkNodeRelease(n.Status); err != nil {
			return err
		}
	}
	var refused []error
	for _, w := range cluster.Workers {
		if w.Connected && release.IsRefused(w.Version) {
			refused = append(refused, fmt.Errorf("%s runs weir %s", nameWorker(w), ui.Clean(w.Version)))
		}
	}
	if len(refused) == 0 {
		return nil
	}
	return errors.New(listErrors("the upgraded nodes would refuse these workers:", refused) +
		"\nUpgrade them to 0.13.0 first, or stop them. For a worker of OCluster, upgrade its gateway")
}
