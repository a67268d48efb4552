package jobkind

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestSplitPrepareUndoesJoin(t *testing.T) {
	for _, want := range []string{".", "web", "-a b/c", "$(x) `y` \"z\" \\", "a\"\nb\\\n"} {
		if dir, script := SplitPrepare(JoinPrepare(want, "one\ntwo")); dir != want || script != "one\ntwo" {
			t.Errorf("%q comes back as %q, with the script %q", want, dir, script)
		}
	}
}

func TestCheckPrepare(t *testing.T) {
	command, custom := &pb.JobSpec_Command{Command: &pb.CommandJob{}}, &pb.JobSpec_Custom{Custom: &pb.CustomJob{}}
	if err := CheckPrepare(&pb.JobSpec{Kind: command, Prepare: "npm ci"}); err != nil {
		t.Error(err)
	}
	for want, spec := range map[string]*pb.JobSpec{
		"only before a command": {Kind: custom, Prepare: "npm ci"},
		"at most":               {Kind: command, Prepare: strings.Repeat("x", maxPrepareBytes+1)},
		"zero byte":             {Kind: command, Prepare: "a\x00"},
	} {
		if err := CheckPrepare(spec); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
