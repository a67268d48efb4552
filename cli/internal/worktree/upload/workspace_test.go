package upload

import (
	"os"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestEachPoolAndImageCountsItsOwnCommands(t *testing.T) {
	top := t.TempDir()
	testenv.Must(t, os.Mkdir(top+"/.git", 0o755))
	for i, c := range []struct {
		container           *pb.SandboxJob
		pool                string
		command             uint64
		isAnother, isUndone bool
	}{
		{container: &pb.SandboxJob{Image: "typo"}, command: 1, isUndone: true},
		{command: 1},
		{container: &pb.SandboxJob{Image: "a"}, command: 1, isAnother: true},
		{command: 2},
		{container: &pb.SandboxJob{Image: "a", User: "1"}, command: 1, isAnother: true},
		{container: &pb.SandboxJob{Image: "a"}, command: 2},
		{pool: "2", command: 1, isAnother: true},
		{command: 3},
		{pool: "2", command: 2},
	} {
		w := FindWorkspace(top)
		request, isAnother, err := w.BeginCommand(t.Context(), "p"+c.pool, &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: c.container}})
		testenv.Must(t, err)
		if request.Command != c.command || request.WrittenBack != c.command-1 || isAnother != c.isAnother {
			t.Errorf("step %d: got %v and %v, want %+v", i, request, isAnother, c)
		}
		if c.isUndone {
			testenv.Must(t, w.UndoCommand(t.Context(), request))
		} else {
			testenv.Must(t, w.EndCommand(t.Context(), request, "w1", CommandEnd{Last: &WrittenBack{}}))
		}
	}
}
