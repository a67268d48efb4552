package upload

import (
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSpareWorkspaceIsNewAfterDropSpare(t *testing.T) {
	w := &Workspace{file: filepath.Join(t.TempDir(), "state")}
	begin := func() *pb.Workspace {
		request, _, err := w.BeginCommand(t.Context(), "pool", &pb.JobSpec{})
		testenv.Must(t, err)
		return request
	}
	beginAside := func() *pb.Workspace {
		request := begin()
		testenv.Must(t, w.MoveAside(t.Context(), request))
		return request
	}
	main := begin()
	first := beginAside()
	if again := beginAside(); again.Id != first.Id {
		t.Errorf("the spare workspace has changed from %v to %v", first, again)
	}
	begin()
	testenv.Must(t, w.DropSpare(t.Context()))
	if next := beginAside(); next.Id == first.Id || next.Id == main.Id || next.Command > 2 {
		t.Errorf("after %v, the spare workspace is %v", first, next)
	}
	if next := begin(); next.Id != main.Id {
		t.Errorf("the main workspace has changed from %v to %v", main, next)
	}
}
