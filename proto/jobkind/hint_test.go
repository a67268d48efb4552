package jobkind

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestCacheHint(t *testing.T) {
	git := &pb.GitContext{Url: "https://example.org/team/app.git"}
	for spec, want := range map[*pb.JobSpec]string{
		{Git: git}:                        "",
		{Caches: []string{"x"}}:           "",
		{Git: git, Caches: []string{"x"}}: "example.org/team/app",
		{Git: git, Caches: []string{"x"}, CacheHint: "own"}: "own",
	} {
		if got := CacheHint(spec); got != want {
			t.Errorf("%v has the hint %q, want %q", spec, got, want)
		}
	}
}

func TestProjectHint(t *testing.T) {
	for _, c := range [][3]string{
		{"git@Example.org:team/app.git", "dir", "example.org/team/app"},
		{"https://token@example.org/team/app/", "dir", "example.org/team/app"},
		{"/srv/git/app", "dir", "dir"},
		{"", "a\x1b\xffb", "ab"},
		{"", strings.Repeat("é", 200) + "x", strings.Repeat("é", 127) + "x"},
	} {
		if got := ProjectHint(c[0], c[1]); got != c[2] {
			t.Errorf("%q, %q: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
	if got := ProjectHint("https://me:password@example.org/app", "dir"); strings.Contains(got, "password") {
		t.Errorf("the hint %q has the password", got)
	}
}
