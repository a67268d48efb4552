//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// tagFile is embedded in the binary, to tell it which commit it was built from. Go records no
// commit when it installs a tag, and a commit cannot contain its own hash. So the tagged commit
// changes only this file, which names the previous commit.
const tagFile = "cli/tag.txt"

// readTag sets the release's commit and date from tagFile, if this version is tagged. The release
// then reports the same commit as a program from go install.
func (r *release) readTag(ctx context.Context) error {
	text, err := os.ReadFile(filepath.Join(r.source, tagFile))
	fields := strings.Fields(string(text))
	namesThisVersion := len(fields) == 3 && fields[0] == "v"+r.version
	if err != nil || r.trial || !namesThisVersion {
		return nil // this version is not tagged
	}
	changed, err := runGit(ctx, r.source, "diff", "--name-only", fields[1], "HEAD", "--", ".", ":!"+tagFile)
	if err != nil {
		return err
	}
	if changed != "" {
		return fmt.Errorf("the source has changed since %s was tagged: check out %[1]s, or tag the next version", fields[0])
	}
	r.commit = fields[1]
	r.date, err = time.Parse(time.RFC3339, fields[2])
	return err
}

// commitAndTag commits and tags the version.
func (r *release) commitAndTag(ctx context.Context) error {
	if err := r.checkReproducible(ctx); err != nil {
		return err
	}
	name := "v" + r.version
	if _, err := runGit(ctx, r.source, "rev-parse", "--quiet", "--verify", "refs/tags/"+name); err == nil {
		return fmt.Errorf("the tag %s exists: choose the next version, or remove the tag if nobody has it yet", name)
	}
	text := fmt.Sprintf("%s %s %s\n", name, r.commit, r.date.Format(time.RFC3339))
	if err := os.WriteFile(filepath.Join(r.source, tagFile), []byte(text), 0o644); err != nil {
		return err
	}
	_, failed := runGit(ctx, r.source, "commit", "--quiet", "--message", "release "+r.version, "--", tagFile)
	if failed == nil {
		_, failed = runGit(ctx, r.source, "tag", name)
	}
	if failed != nil {
		return failed
	}
	fmt.Printf("tagged %s: push the branch and the tag, then run make release VERSION=%s\n", name, r.version)
	return nil
}
