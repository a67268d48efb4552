package cistep

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestNamedVariablesCountLikeEnv(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"src/Makefile": "-DNAME=$(REF_NAME) $(SHA) $(SHORT_SHA) $(BEFORE) MY_EVENT", ".gitattributes": "Makefile -diff",
		"docs/ci.md": "EVENT", ".github/workflows/ci.yml": "EVENT", ".github/build.sh": "$OWNER",
	} {
		testenv.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	for _, args := range []string{"init -q", "add .", "config grep.lineNumber true", "config color.grep always"} {
		_, err := gitcmd.Run(t.Context(), dir, nil, strings.Fields(args)...)
		testenv.Must(t, err)
	}
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "untracked"), []byte("EVENT"), 0o644))
	sha := strings.Repeat("12ab", 10)
	variables := []*pb.EnvVar{
		{Name: "BEFORE", Value: strings.Repeat("0", 40)}, {Name: "EVENT", Value: "push"}, {Name: "OWNER", Value: "team"}, {Name: "REF", Value: "refs/x"},
		{Name: "REF_NAME", Value: "deadbeef"}, {Name: "SHA", Value: sha}, {Name: "SHORT_SHA", Value: sha[:8]},
	}
	for _, c := range []struct{ dir, cache, argument, prepare, want, note string }{
		{dir, "build", "all", "", "BEFORE OWNER REF_NAME", `REF_NAME, since "src/Makefile" names it`},
		{dir, "build", "E=$EVENT", "echo ${REF}", "BEFORE EVENT OWNER REF REF_NAME", "REF, since prepare names it"},
		{dir, "~/.cache", "E=$EVENT", "", "", ""},
		{filepath.Join(dir, "docs"), "build", "all", "", "", ""},
		{filepath.Join(dir, "missing"), "build", "all", "", "BEFORE EVENT OWNER REF REF_NAME", "could not be searched"},
	} {
		command := &pb.CommandJob{Argv: []string{"make", c.argument}}
		spec := &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: command}, Caches: []string{c.cache}, CiRun: &pb.CIRun{Variables: variables}}
		notes := strings.Join(CountNamedVariables(t.Context(), c.dir, spec, c.prepare), "\n")
		var names []string
		for _, v := range command.Env {
			names = append(names, v.Name)
		}
		if got := strings.Join(names, " "); got != c.want || !strings.Contains(notes, c.note) {
			t.Errorf("%+v: %q count, with the notes\n%s", c, got, notes)
		}
	}
}
