package ui

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

func TestJobCellsNameShellsAndProjects(t *testing.T) {
	const workspace = "weir-workspace/f6ab"
	shell := kinds.Summarize(&pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: shellcmd.Unix()}}})
	upload := func(hint, project string) *pb.JobSpec {
		return &pb.JobSpec{Upload: "id", CacheHint: hint, Layers: &pb.UploadLayers{Project: project}}
	}
	for _, c := range []struct {
		job           *pb.Job
		source, title string
	}{
		{&pb.Job{Summary: shell, CacheHint: workspace, Spec: upload("", "hello #1f3a")}, "hello", "shell"},
		{&pb.Job{Summary: shell, About: &pb.JobAbout{Name: "debug"}, Spec: upload("example.org/acme/api", "1f3a")}, "acme/api", "debug"},
		{&pb.Job{CacheHint: workspace, Spec: upload("", "")}, "", ""},
		{&pb.Job{CacheHint: "tests", Spec: &pb.JobSpec{CacheHint: "tests"}}, "", "tests"},
		{nil, "", ""},
	} {
		if got := JobCells(c.job); !slices.Equal(got, []string{c.source, "", c.title}) {
			t.Errorf("%v has the cells %q, want %q and %q", c.job, got, c.source, c.title)
		}
	}
}
