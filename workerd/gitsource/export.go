package gitsource

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// export copies the commits and their history to a repository at gitDir, as one pack. It
// creates the repository if necessary. The copy shares no files with the clone.
func (c *clone) export(ctx context.Context, r Request, gitDir string) error {
	objects := slices.Clone(r.Commits)
	if _, err := os.Lstat(gitDir); err != nil {
		tags, err := c.exported(ctx, r)
		if err != nil {
			return err
		}
		for _, t := range tags {
			objects = append(objects, t.hash)
		}
		if err = c.repository(ctx, r.URL, gitDir); err == nil {
			err = writeTags(gitDir, tags)
		}
		if err != nil {
			return fmt.Errorf("make checkout: %w", err)
		}
	}
	if err := c.markEnds(ctx, r.Tags, gitDir); err != nil {
		return err
	}
	if err := c.exportLFS(gitDir); err != nil {
		return err
	}
	return c.pack(ctx, objects, gitDir)
}

// repository makes an empty repository.
func (c *clone) repository(ctx context.Context, url, gitDir string) error {
	tree := filepath.Dir(gitDir)
	if err := os.MkdirAll(tree, 0o755); err != nil {
		return err
	}
	said, ok, err := c.git(ctx, command{dir: tree, env: []string{"GIT_DIR=" + gitDir, "GIT_WORK_TREE=" + tree},
		args: []string{"init", "--quiet", "--template=", "--initial-branch=none", "--object-format=" + c.format}})
	if err != nil {
		return err
	}
	if !ok {
		return errors.New(lastWords(said))
	}
	return nameOrigin(filepath.Join(gitDir, "config"), url)
}

// nameOrigin sets the origin, which relative addresses of submodules and a job's own git fetch
// need. An address has no characters that would have to be escaped.
func nameOrigin(config, url string) error {
	f, err := os.OpenFile(config, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = fmt.Fprintf(f, "[remote \"origin\"]\n\turl = \"%s\"\n\tfetch = +refs/heads/*:refs/remotes/origin/*\n", url)
	return err
}

// pack copies commits and tags, with their history, to another repository. Git writes the files
// itself, since the two may be on different disks.
func (c *clone) pack(ctx context.Context, hashes []string, gitDir string) error {
	input, err := c.input(strings.Join(hashes, "\n") + "\n")
	if err != nil {
		return err
	}
	defer input.Close()
	objects := filepath.Join(gitDir, "objects")
	said, ok, err := c.git(ctx, command{dir: c.dir, stdin: input,
		env:  []string{"GIT_DIR=" + c.bare, "GIT_OBJECT_DIRECTORY=" + objects, "GIT_ALTERNATE_OBJECT_DIRECTORIES=" + quoted(filepath.Join(c.bare, "objects"))},
		args: []string{"pack-objects", "-q", "--revs", "--delta-base-offset", filepath.Join(objects, "pack", "pack")}})
	switch {
	case err != nil:
		return err
	case ok:
		return nil
	case faultOf(said) == faultMachine:
		return fmt.Errorf("copy history to the checkout: %s", lastWords(said))
	}
	return fmt.Errorf("%w: %s", errDamaged, lastWords(said))
}

// quoted quotes a path for a list that git reads.
func quoted(path string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(path) + `"`
}
