package kinds

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestSummaryIsOneShortLineWithoutCredentials(t *testing.T) {
	run := func(argv ...string) *pb.JobSpec {
		return &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: argv, Env: []*pb.EnvVar{{Name: "TOKEN", Value: "hush"}}}}}
	}
	for want, spec := range map[string]*pb.JobSpec{
		"go test ./...":                     run("go", "test", "./..."),
		"sh -c 'make make test [2J'":        run("sh", "-c", "make\n\tmake test\x1b[2J"),
		"git clone https://example.org/a":   run("git", "clone", "https://hush@example.org/a"),
		"psql postgres://db/app":            run("psql", "postgres://me:hu@sh@db/app"),
		"curl 'https://example.org/a?…' -o": run("curl", "https://example.org/a?token=hush", "-o"),
		strings.Repeat("x", 199) + "…":      run(strings.Repeat("x", 5000)),
		"custom: lint":                      {Kind: &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: "lint", Payload: []byte("hush")}}},
		"docker: ci/Dockerfile, push a/b:1": {
			Kind: &pb.JobSpec_Docker{Docker: &pb.DockerJob{Dockerfile: &pb.DockerJob_Path{Path: "ci/Dockerfile"}, Push: "a/b:1"}},
		},
		"": {},
	} {
		if got := Summarize(spec).Command; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for url, want := range map[string]string{"https://me:hush@example.org/a": "https://example.org/a", "ssh://git@example.org/a": "ssh://git@example.org/a"} {
		if got := Summarize(&pb.JobSpec{Git: &pb.GitContext{Url: url}}).Repository; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
