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
			testenv.Must(t, w.StartCommand(t.Context(), request, CommandStart{First: uint64(i)}))
			testenv.Must(t, w.EndCommand(t.Context(), request, "w1", CommandEnd{Last: &WrittenBack{}}))
		}
	}
}

func TestPreviousCommandIsTheLastThatHasStarted(t *testing.T) {
	const none = 99 // stands for a number that no command has had
	for name, c := range map[string]struct {
		start       CommandStart
		isOvertaken bool // command 3 starts while command 2 is queued
		want        uint64
	}{
		"a command":                          {want: 2},
		"a hook":                             {start: CommandStart{IsHook: true}, want: 1},
		"a late hook":                        {start: CommandStart{IsHook: true}, isOvertaken: true, want: 3},
		"a late one in a new workspace":      {start: CommandStart{Report: &pb.WorkspaceReport{IsNew: true}}, isOvertaken: true, want: 2},
		"a late one in the same workspace":   {start: CommandStart{Report: &pb.WorkspaceReport{Commands: []uint64{1, 3}}}, isOvertaken: true, want: 2},
		"a late one in an earlier workspace": {start: CommandStart{Report: &pb.WorkspaceReport{Commands: []uint64{1}}}, isOvertaken: true, want: none},
		"a late one without a report":        {isOvertaken: true, want: none},
	} {
		file := t.TempDir() + "/state"
		begin := func() (*Workspace, *pb.Workspace) {
			w := &Workspace{file: file}
			request, _, err := w.BeginCommand(t.Context(), "pool", nil)
			testenv.Must(t, err)
			return w, request
		}
		run := func(job uint64) {
			w, request := begin()
			testenv.Must(t, w.StartCommand(t.Context(), request, CommandStart{First: job}))
		}
		run(10)
		w, request := begin()
		if c.isOvertaken {
			run(30)
		}
		c.start.First = 20
		testenv.Must(t, w.StartCommand(t.Context(), request, c.start))
		next, _ := begin()
		got := next.PreviousCommand()
		if got > 3 {
			got = none
		}
		mayJoin := c.want == 2 || !c.isOvertaken
		if got != c.want || next.IsCurrent(20) != mayJoin {
			t.Errorf("after %s, the previous command is %d, want %d; joining: %v", name, got, c.want, next.IsCurrent(20))
		}
	}
}
