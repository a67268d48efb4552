package raftnode

import (
	"os"
	"slices"
	"testing"

	"golang.org/x/mod/modfile"
)

// This package relies on behaviour that the Raft libraries do not promise. A new version can change
// it and still compile, so somebody has to review each upgrade.
func TestRaftLibrariesHaveTheReviewedVersions(t *testing.T) {
	const advice = "check each override in docs/design/raft-overrides.md against the new code, then update this test"
	reviewed := map[string]string{
		"github.com/hashicorp/raft":     "v1.7.3",
		"github.com/hashicorp/raft-wal": "v0.4.2",
	}
	text, err := os.ReadFile("../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	file, err := modfile.Parse("go.mod", text, nil)
	if err != nil {
		t.Fatal(err)
	}
	required := map[string]string{}
	for _, r := range file.Require {
		required[r.Mod.Path] = r.Mod.Version
	}
	for path, want := range reviewed {
		if got := required[path]; got != want {
			t.Errorf("go.mod requires %s %q, but %q was reviewed: %s", path, got, want, advice)
		}
		if slices.ContainsFunc(file.Replace, func(r *modfile.Replace) bool { return r.Old.Path == path }) {
			t.Errorf("go.mod replaces %s: %s", path, advice)
		}
	}
}
