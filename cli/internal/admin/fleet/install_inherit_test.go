package fleet

import (
	"testing"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestAddedMachineMustNotBeTooOld(t *testing.T) {
	for _, c := range []struct {
		version                        string
		level, agreed                  uint32
		isNodeRefused, isWorkerRefused bool
	}{
		{"0.13.0", 22, 22, false, false},
		{"0.13.0", 22, 23, true, false},
		{"bfaad1f5", 21, 0, true, false}, // in a new cluster
		{"0.12.0", 21, 22, true, true},
	} {
		in := &installer{Env: &cmdenv.Env{Version: "1.0.0"}}
		in.noteVersion(&pb.NodeStatus{AgreedLevel: c.agreed})
		in.noteVersion(nil) // a node that is down
		readLevel := func() (uint32, error) { return c.level, nil }
		if err := in.checkNewRelease(&sshMachine{node: &setup.Node{}, version: c.version}, readLevel); (err != nil) != c.isNodeRefused {
			t.Errorf("a node, %+v: %v", c, err)
		}
		if err := in.checkNewRelease(&sshMachine{workerName: "w1", version: c.version}, readLevel); (err != nil) != c.isWorkerRefused {
			t.Errorf("a worker, %+v: %v", c, err)
		}
	}
}
