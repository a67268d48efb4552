package kinds

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestCheckFiles(t *testing.T) {
	run := &pb.CommandJob{Argv: []string{"make"}, Dir: "app"}
	specs := map[string]*pb.JobSpec{
		"command":   {Kind: &pb.JobSpec_Command{Command: run}},
		"container": {Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Command: run, Image: "debian"}}},
		"custom":    {Kind: &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: "deploy"}}},
		"obuilder":  {Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "((from x))"}}},
		"docker":    {Kind: &pb.JobSpec_Docker{Docker: &pb.DockerJob{Dockerfile: &pb.DockerJob_Path{Path: "app/Dockerfile"}, Dir: "app"}}},
	}
	sum := strings.Repeat("0a", 32)
	artifacts := func(patterns ...string) *pb.JobSpec { return &pb.JobSpec{Upload: sum, Artifacts: patterns} }
	caches := func(paths ...string) *pb.JobSpec { return &pb.JobSpec{Upload: sum, Caches: paths} }
	for _, c := range []struct {
		kinds string
		files *pb.JobSpec
		want  string // empty: accepted
	}{
		{"command container custom obuilder docker", artifacts("bin/app", "**/junit.xml", "!**/*.o"), ""},
		{"command docker", &pb.JobSpec{Inputs: []uint64{7, 3}}, ""},
		{"command", &pb.JobSpec{Inputs: []uint64{7, 3, 7}}, "--input 7 is given twice"},
		{"command", &pb.JobSpec{Inputs: make([]uint64, 65)}, "65 inputs"},
		{"command", &pb.JobSpec{Upload: sum, Git: &pb.GitContext{}}, "two sources"},
		{"command", &pb.JobSpec{Upload: "."}, "want the digest"},

		{"obuilder docker", artifacts("/out", "!/out/*.o", "/"), ""},
		{"command container custom", artifacts("/out"), "absolute path"},
		{"command", artifacts("out", "!/out/x"), "absolute path"},
		{"command docker", artifacts("../x"), `contains ".."`},
		{"docker", artifacts("/../x"), `contains ".."`},
		{"command", artifacts(""), "is empty"},
		{"command", artifacts("[a"), "not valid"},
		{"command", artifacts("!x"), "only leaves files out"},
		{"command", artifacts(make([]string, 65)...), "65 patterns"},
		{"command", artifacts(strings.Repeat("x", 1025)), "1025 bytes"},

		{"command container custom", caches("~/.cache", ".cache", "node_modules/", "node"), ""},
		{"container", caches("/go/pkg/mod", "/workspace/other"), ""},
		{"command custom", caches("/go"), "only a container"},
		{"obuilder", caches("x"), "(cache"},
		{"docker", caches("x"), "type=cache"},
		{"command container", caches("a/../b"), "without '..'"},
		{"command container", caches(""), "name a directory"},
		{"command container", caches("./"), "name a directory"},
		{"command container", caches("~/."), "name a directory"},
		{"container", caches("//"), "name a directory"},
		{"command", caches("~root/x"), "only ~/"},
		{"command", caches("./~/x"), "only ~/"},
		{"command container", caches("~/a/b", "~/a"), "overlap"},
		{"command container", caches("a", "./a/"), "overlap"},
		{"container", caches("/workspace/app/a", "a/b"), "overlap"},
		{"container", caches("/workspace"), "would hide"},
		{"container", caches("/dev/shm"), "cannot be in /proc"},
		{"command", caches(".git/lfs"), "cannot be in .git"},
		{"command", caches("a\nb"), "control character"},
		{"command", caches(make([]string, 17)...), "17 caches"},
	} {
		for kind := range strings.FieldsSeq(c.kinds) {
			c.files.Kind = specs[kind].Kind
			if err := Check(c.files); (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%v: %v, want %q", c.files, err, c.want)
			}
		}
	}
}
