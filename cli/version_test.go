package cli

import (
	"runtime/debug"
	"testing"
)

// Every kind of build reports its version and commit, as far as Go recorded them.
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
