package fleet

import (
	"testing"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/proto/pb"
)

func TestAddedNodeMustKnowTheClustersLevel(t *testing.T) {
	node, worker := &sshMachine{node: &setup.Node{}, hasOtherVersion: true}, &sshMachine{workerName: "w1", hasOtherVersion: true}
	readLevel := func() (uint32, error) { return 13, nil }
	for agreed, isRefused := range map[uint32]bool{13: false, 14: true} {
		s := &installer{}
		s.noteVersion(&pb.NodeStatus{AgreedLevel: agreed})
		s.noteVersion(nil) // a node that is down
		if err := s.checkNewNodeLevel(node, readLevel); (err != nil) != isRefused {
			t.Errorf("a node at level %d: %v", agreed, err)
		}
		if err := s.checkNewNodeLevel(worker, readLevel); err != nil {
			t.Errorf("a worker at level %d: %v", agreed, err)
		}
	}
}
