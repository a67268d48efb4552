//go:build linux

package git

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// useGit3Defaults gives the fixture's git the defaults that are announced for git 3.0, as far as it has
// them. Like that version, it reads no grafts.
func (b *fixture) useGit3Defaults(t *testing.T) {
	t.Helper()
	git, err := exec.LookPath("git")
	testenv.Must(t, err)
	dir := filepath.Dir(b.work)
	script := fmt.Sprintf(
		"#!/bin/sh\nGIT_DEFAULT_REF_FORMAT=reftable GIT_DEFAULT_HASH=sha256 GIT_GRAFT_FILE=none "+
			"exec '%s' -c safe.bareRepository=explicit \"$@\"\n", git)
	// write through a shell, so that no child of the test inherits the open file
	write := exec.Command("sh", "-c", `printf %s "$1" >git && chmod 755 git`, "sh", script)
	write.Dir = dir
	if write.Run() != nil {
		t.Fatal("cannot write the script")
	}
	b.path = dir + ":" + b.path
}

func TestCheckoutHasRefsAndLFSFilesWithGit3Defaults(t *testing.T) {
	testenv.Need(t, "git-lfs", "git-lfs")
	s, b := newServer(t), newFixture(t)
	b.tags = true
	b.useGit3Defaults(t)
	r := s.repo(t, "project")
	commit := r.commitAndPush(".gitattributes", "*.bin filter=lfs -text\n", "large.bin", s.startLFS().pointer("large", true))
	r.push("refs/tags/v1")
	dir, _ := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "large.bin", "large")
	if refs := gitOutput(t, dir, "rev-parse", "v1", "main", "origin/main", "origin/HEAD"); strings.Count(refs, commit) != 4 {
		t.Errorf("the refs are %s, want %s", refs, commit)
	}
}

// A second spelling of the lock file's name makes the worker believe that the clone's file system ignores case.
func TestBranchesThatDifferOnlyInCase(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	b.tags = true
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "one")
	r.push("refs/heads/login")
	b.mustCheckout(t, r.url, commit)
	c := b.cloneOf(Request{URL: r.url, Commits: []string{commit}}, nil)
	testenv.Must(t, os.WriteFile(strings.TrimSuffix(c.bare, ".git")+".LOCK", nil, 0o644))
	r.commit("file", "two")
	r.push("refs/heads/Login")
	r.push("refs/heads/Main")

	want, warnings := "HEAD Login main", 1
	if b.version.isAtLeast(reftableVersion) {
		want, warnings = "HEAD Login Main login main", 0
	}
	for i, fetches := range []bool{true, false, true} {
		if i == 2 { // repeat with a new clone
			testenv.Must(t, os.RemoveAll(c.bare))
		}
		dir, log := b.mustCheckout(t, r.url, commit)
		have := strings.Fields(gitOutput(t, dir, "for-each-ref", "--format=%(refname:lstrip=3)", "refs/remotes"))
		if strings.Join(have, " ") != want || strings.Count(log, "lacks refs/heads/Main, refs/heads/login") != warnings ||
			strings.Contains(log, "Fetching") != fetches {
			t.Errorf("the branches are %s, want %s; log:\n%s", have, want, log)
		}
	}
	if c.confusesCase() == b.version.isAtLeast(reftableVersion) {
		t.Errorf("git %v has left the clone in the wrong format", b.version)
	}
}

func TestFindCaseConflicts(t *testing.T) {
	var refs []ref
	for name := range strings.FieldsSeq("heads/Docs heads/Fix/a heads/V1 heads/docs/a heads/fix heads/fix/b tags/V1 tags/v1") {
		refs = append(refs, ref{name: "refs/" + name})
	}
	if have, want := findCaseConflicts(refs, ""), []string{"refs/heads/docs/a", "refs/heads/fix", "refs/tags/v1"}; !slices.Equal(have, want) {
		t.Errorf("have %v, want %v", have, want)
	}
}
