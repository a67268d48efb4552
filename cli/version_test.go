package cli

import (
	"bytes"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// Every kind of build knows what it was made of, as far as Go recorded it.
func TestVersionOfEveryBuild(t *testing.T) {
	const hash, at = "42e8b8d0c1f2a3b4c5d6e7f8091a2b3c4d5e6f70", "2026-12-21T17:45:46Z"
	vcs := []debug.BuildSetting{{Key: "vcs.revision", Value: hash}, {Key: "vcs.time", Value: at}, {Key: "vcs.modified", Value: "false"}}
	changed := append(vcs[:2:2], debug.BuildSetting{Key: "vcs.modified", Value: "true"})
	for what, c := range map[string]struct {
		main     string
		settings []debug.BuildSetting
		want     [3]string
	}{
		"go install of a release":    {"v1.2.0", nil, [3]string{"1.2.0", hash, at}},
		"go install of another tag":  {"v1.2.1", nil, [3]string{"1.2.1", "", ""}},
		"go install of a commit":     {"v0.0.0-20261221174546-42e8b8d0c1f2", nil, [3]string{"42e8b8d", "42e8b8d0c1f2", at}},
		"go build in a checkout":     {"v1.2.1-0.20261221174546-42e8b8d0c1f2", vcs, [3]string{"42e8b8d", hash, at}},
		"go build of a release":      {"v1.2.0", vcs, [3]string{"1.2.0", hash, at}},
		"go build with changes":      {"v0.0.0-20261221174546-42e8b8d0c1f2+dirty", changed, [3]string{"42e8b8d-dirty", hash, at}},
		"a build without VCS data":   {"(devel)", nil, [3]string{"dev", "", ""}},
		"a build without a module":   {"", nil, [3]string{"dev", "", ""}},
		"an older Go, in a checkout": {"(devel)", vcs, [3]string{"42e8b8d", hash, at}},
	} {
		version, commit, date := versionFromBuildInfo(&debug.BuildInfo{Main: debug.Module{Version: c.main}, Settings: c.settings}, "v1.2.0 "+hash+" "+at+"\n")
		if got := [3]string{version, commit, date}; got != c.want {
			t.Errorf("%s: %q, want %q", what, got, c.want)
		}
	}
}

func TestVersionOfASourceArchive(t *testing.T) {
	const hash, at = "42e8b8d0c1f2a3b4c5d6e7f8091a2b3c4d5e6f70", "2026-12-21T17:45:46+01:00"
	for archive, want := range map[string][3]string{
		"$Format:%H %cI %(describe:tags)$\n":     {"dev", "", ""},
		hash + " " + at + " \n":                  {"42e8b8d", hash, at},
		hash + " " + at + " v1.2.0-3-g42e8b8d\n": {"42e8b8d", hash, at},
		hash + " " + at + " v1.2.0\n":            {"1.2.0", "d463dcb", "2026-12-20T00:00:00Z"},
	} {
		version, commit, date := versionFromArchive(archive, "v1.2.0 d463dcb 2026-12-20T00:00:00Z\n")
		if got := [3]string{version, commit, date}; got != want {
			t.Errorf("%q: %q, want %q", archive, got, want)
		}
	}
}

// Each version stands once, with who runs it; nodes and workers of before tell no commit.
func TestStatusListsVersions(t *testing.T) {
	now := &pb.Revision{Commit: "42e8b8d0c1f2a3b4", CommittedMs: 1797875146000}
	all := &pb.StatusOfNodes{
		Nodes: []*pb.StatusOfNode{
			{Status: &pb.NodeStatus{Name: "n1"}}, {Address: "away:1"},
			{Status: &pb.NodeStatus{Name: "n2", Version: "1.2.0", Revision: now}}, {Status: &pb.NodeStatus{Name: "n3", Version: "1.2.0", Revision: now}},
		},
		Workers: []*pb.Worker{{Pool: "linux", Name: "w1", Version: "1.2.0", Revision: now}, {Pool: "linux", Name: "w2", Version: "1.1.0"}},
	}
	var out bytes.Buffer
	if err := (ui.Text{W: &out}).Print(nil, func(t *ui.Table) { listVersions(t, all) }); err != nil {
		t.Fatal(err)
	}
	var rows []string
	for line := range strings.Lines(out.String()) {
		rows = append(rows, strings.Join(strings.Fields(line), " "))
	}
	want := []string{"", "VERSION COMMIT DATE NODES WORKERS", "1.2.0 42e8b8d 2026-12-21 n2 n3 1: linux/w1", "unknown - - n1 -", "1.1.0 - - - 1: linux/w2"}
	if strings.Join(rows, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s", out.String())
	}
}
