//go:build linux

package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestChangelogHasAPage(t *testing.T) {
	changelog := []byte("# Changelog\n\n## Unreleased\n\n## [1.2.0] 2026-12-21\n\nas in 1.1.0\n\n## v1.0.0\n")
	for version, want := range map[string]bool{"1.2.0": true, "1.0.0": true, "1.1.0": false, "1.2": false, "": false} {
		if got := hasVersionHeading(changelog, version); got != want {
			t.Errorf("%q: %v", version, got)
		}
	}
}

// A release that could not be reproduced or installed is refused, with the reason.
func TestRefusals(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	run := func(args ...string) {
		t.Helper()
		args = append([]string{"-c", "user.name=a", "-c", "user.email=a@example.org"}, args...)
		if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	write := func(name, text string) {
		t.Helper()
		testenv.Must(t, os.WriteFile(name, []byte(text), 0o644))
	}
	testenv.Must(t, os.Mkdir("cli", 0o755))
	write("CHANGELOG.md", "## 1.2.0\n")
	run("init", "--quiet")
	run("add", ".")
	run("commit", "--quiet", "-m", "one")
	refused := func(version, want string) {
		t.Helper()
		if err := (&release{version: version}).checkReproducible(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", version, err, want)
		}
	}
	refused("", "want one like 1.2.0")
	refused("1.2", "want one like 1.2.0")
	refused("42e8b8d-dirty", "want one like 1.2.0")
	refused("2.0.0", "go install could not get v2.0.0")
	refused("1.3.0", "no heading \"## 1.3.0\"")
	for _, version := range []string{"1.2.0", "v1.2.0"} {
		r := &release{version: version}
		if err := r.checkReproducible(t.Context()); err != nil || r.version != "1.2.0" || len(r.commit) != 40 || r.date.IsZero() {
			t.Errorf("%s: %+v, %v", version, r, err)
		}
	}
	source, err := runGit(t.Context(), dir, "rev-parse", "HEAD")
	testenv.Must(t, err)
	write("cli/tag.txt", "v1.2.0 "+source+" 2026-12-21T17:45:46Z\n")
	run("add", ".")
	run("commit", "--quiet", "-m", "release 1.2.0")
	r := release{version: "1.2.0"}
	if err := errors.Join(r.checkReproducible(t.Context()), r.readTag(t.Context())); err != nil || r.commit != source {
		t.Errorf("the release is of commit %s, but was tagged as %s: %v", r.commit, source, err)
	}
	write("fix", "")
	run("add", ".")
	run("commit", "--quiet", "-m", "three")
	if err := r.readTag(t.Context()); err == nil || !strings.Contains(err.Error(), "changed since v1.2.0 was tagged") {
		t.Errorf("a later source is released as the tagged one: %v", err)
	}
	write("new", "")
	refused("1.2.0", "uncommitted changes:\n?? new")
	if err := checkReplaceable(dir); err == nil {
		t.Error("it would remove a directory that is no release")
	}
}

// The same programs produce the same bytes, whatever their directory and the time.
func TestArtifactsAreReproducible(t *testing.T) {
	testenv.ReleaseOnly(t)
	self, err := os.ReadFile("/proc/self/exe") // any Go program will do, since it lists its modules
	testenv.Must(t, err)
	var made [2]string
	for i := range made {
		dir := t.TempDir()
		r := &release{
			version:   "1.2.0",
			date:      time.Unix(1797875146, 0).UTC(),
			source:    dir,
			documents: []string{"README.md", "CHANGELOG.md"},
			out:       filepath.Join(dir, "out"),
			bin:       filepath.Join(dir, "bin"),
			targets:   []target{{"linux", "amd64"}, {"windows", "amd64"}},
		}
		files := map[string][]byte{r.programPath("linux", "amd64"): self, r.programPath("windows", "amd64"): self,
			filepath.Join(dir, "README.md"): []byte("# weir\n"), filepath.Join(dir, "CHANGELOG.md"): []byte("## 1.2.0\n"), filepath.Join(r.out, "x"): nil}
		for name, data := range files {
			testenv.Must(t, os.MkdirAll(filepath.Dir(name), 0o755))
			testenv.Must(t, os.WriteFile(name, data, 0o600))
		}
		for _, step := range []func(context.Context, *release) error{writeArchives, billOfMaterials, writeChecksums} {
			testenv.Must(t, step(t.Context(), r))
		}
		sums, err := os.ReadFile(filepath.Join(r.out, sumsFile))
		testenv.Must(t, err)
		made[i] = string(sums)
		bill, err := os.ReadFile(filepath.Join(r.out, "weir_1.2.0.cdx.json"))
		if err != nil || !bytes.Contains(bill, []byte(`"pkg:golang/golang.org/x/mod@v`)) {
			t.Errorf("the bill of materials lacks a module: %v\n%s", err, bill)
		}
	}
	if made[0] != made[1] || strings.Count(made[0], "\n") != 4 {
		t.Errorf("%s\nand then\n%s", made[0], made[1])
	}
}
