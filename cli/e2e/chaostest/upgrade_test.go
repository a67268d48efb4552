//go:build linux

package chaostest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/fsm"
)

func releasedProgram() string {
	return filepath.Join(filepath.Dir(os.Getenv(programEnv)), releasedName)
}

// upgradeSteps takes all nodes from the released binary to this build. Each node is downgraded once, while
// another node still holds the feature level back.
func upgradeSteps(r *rand.Rand) (steps []fault) {
	order, upgraded := r.Perm(len(nodes)), map[int]bool{}
	for _, turn := range []int{0, 1, 0, 2, 1, 0, 2, 1, 2} {
		i, name, start := order[turn], "upgrade ", (*world).startNode
		if upgraded[i] {
			name, start = "downgrade ", (*world).startReleased
		}
		upgraded[i] = !upgraded[i]
		steps = append(steps, fault{name + nodes[i], func(s injection) {
			s.holdFault()
			s.stopNode(s.Nodes[i])
			start(s.world, s.Nodes[i])
		}})
	}
	return append(steps, lateDowngrade)
}

func (w *world) startReleased(n *local.Node) {
	w.Binary = releasedProgram()
	w.startNode(n)
	w.Binary = os.Getenv(programEnv)
}

// lateDowngrade starts the released binary on a node after the cluster has moved to the new feature
// level. The binary must exit, say why, and leave the data intact. Without a new level, it must work.
var lateDowngrade = fault{"downgrade a node after the upgrade", func(s injection) {
	if !weirtest.HasNewFeatureLevel {
		s.stopNode(s.node)
		s.startReleased(s.node)
		s.waitUntilHealthy()
		s.stopNode(s.node)
		s.startNode(s.node)
		return
	}
	s.waitFor(func() error {
		if level := s.status(s.node).AgreedLevel; level != fsm.FeatureLevel {
			return fmt.Errorf("%s uses feature level %d", s.node.Name, level)
		}
		return nil
	})
	s.stopNode(s.node)
	before, err := os.Stat(s.node.Process.Log)
	s.Must(err)
	s.startReleased(s.node)
	code := s.exitCode(s.node.Process)
	log, err := os.ReadFile(s.node.Process.Log)
	s.Must(err)
	if said := string(log[before.Size():]); code == 0 || !strings.Contains(said, "upgrade this node") {
		s.fail("the released program on newer data: exit code %d\n%s", code, said)
	}
	s.startNode(s.node)
}}
