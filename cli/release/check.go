//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"

	"github.com/weirbuild/weir/cli/release/packages"
)

// modulePath is the path that go install knows weir by.
const modulePath = "github.com/weirbuild/weir"

// checkReproducible reads the commit to release, and refuses a release that could not be reproduced.
func (r *release) checkReproducible(ctx context.Context) error {
	r.version = strings.TrimPrefix(r.version, "v")
	tag := "v" + r.version
	if semver.Canonical(tag) != tag {
		return fmt.Errorf("version %q: want one like 1.2.0 or 1.2.0-rc.1", r.version)
	}
	if err := module.CheckPathMajor(tag, ""); err != nil {
		return fmt.Errorf("go install could not get %s: the module path %s is for versions 0 and 1", tag, modulePath)
	}
	root, err := runGit(ctx, ".", "rev-parse", "--show-toplevel")
	if err != nil {
		return err
	}
	r.source = root
	changes, err := runGit(ctx, root, "status", "--porcelain")
	if err != nil {
		return err
	}
	if changes != "" && !r.trial {
		return fmt.Errorf("the checkout has uncommitted changes:\n%s", changes)
	}
	commit, err := runGit(ctx, root, "log", "-1", "--format=%H %ct")
	if err != nil {
		return err
	}
	hash, seconds, _ := strings.Cut(commit, " ")
	at, err := strconv.ParseInt(seconds, 10, 64)
	if err != nil {
		return fmt.Errorf("the date of commit %s: %w", hash, err)
	}
	r.commit = hash
	r.date = time.Unix(at, 0).UTC()
	if r.documents, err = packages.Documents(ctx, root); err != nil {
		return err
	}
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	if err != nil {
		return err
	}
	if !r.trial && !hasVersionHeading(changelog, r.version) {
		return fmt.Errorf("CHANGELOG.md has no heading \"## %s\": describe the changes of this version there", r.version)
	}
	return nil
}

// hasVersionHeading reports whether a changelog has a heading for a version. More may follow it, such as a date.
func hasVersionHeading(changelog []byte, version string) bool {
	for line := range bytes.Lines(changelog) {
		words := strings.Fields(string(line))
		if len(words) > 1 && words[0] == "##" && strings.Trim(words[1], "[]v") == version {
			return true
		}
	}
	return false
}

func runGit(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir = dir
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}
