package git

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// exportTo copies the commits to a repository at gitDir, which it creates if necessary. The copy
// shares no files with the clone.
func (c *clone) exportTo(ctx context.Context, r Request, gitDir string) (err error) {
	var refs []ref
	if _, err := os.Lstat(gitDir); err != nil {
		if refs, err = c.exportedRefs(ctx, r); err != nil {
			return err
		}
		if err = c.initRepository(ctx, r.URL, gitDir); err == nil {
			err = c.writeRefs(gitDir, refs)
		}
		if err != nil {
			return fmt.Errorf("make checkout: %w", err)
		}
	}
	if err := c.exportLFS(gitDir); err != nil {
		return err
	}
	if r.Bare {
		return c.exportWithoutHistory(ctx, r, refs, gitDir)
	}
	if err := c.copyShallowBoundary(ctx, r, gitDir); err != nil {
		return err
	}
	return c.copyPacks(ctx, gitDir)
}

// exportWithoutHistory packs only the commits, their merge bases and some tags, whatever else the clone has.
func (c *clone) exportWithoutHistory(ctx context.Context, r Request, tags []ref, gitDir string) (err error) {
	if c.ancestry, err = c.findAncestry(ctx); err != nil {
		return err
	}
	var wanted []string
	for _, commit := range c.ancestry.commits() {
		wanted = append(wanted, "--shallow "+commit)
	}
	for _, tag := range tags {
		wanted = append(wanted, tag.hash)
	}
	if err := c.packObjects(ctx, slices.Concat(wanted, c.ancestry.commits(), r.Commits), gitDir); err != nil {
		return err
	}
	if len(c.commits) > 1 {
		err = c.writeReplacements(ctx, gitDir)
	} else {
		err = appendToFile(filepath.Join(gitDir, "shallow"), c.commits[0]+"\n")
	}
	if err != nil {
		return fmt.Errorf("make checkout: %w", err)
	}
	return nil
}

// initRepository makes an empty repository.
func (c *clone) initRepository(ctx context.Context, url, gitDir string) error {
	tree := filepath.Dir(gitDir)
	if err := os.MkdirAll(tree, 0o755); err != nil {
		return err
	}
	output, ok, err := c.runGit(ctx, command{
		dir:  tree,
		env:  []string{"GIT_DIR=" + gitDir, "GIT_WORK_TREE=" + tree},
		args: c.initArgs("files"),
	})
	if err != nil {
		return err
	}
	if !ok {
		return errors.New(errorLine(output))
	}
	// Relative addresses of submodules need the origin, and so does a job's own git fetch.
	return appendToFile(filepath.Join(gitDir, "config"),
		"[remote \"origin\"]\n\turl = "+quoteForGit(url)+"\n\tfetch = +refs/heads/*:refs/remotes/origin/*\n")
}

func appendToFile(path, text string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// packObjects copies objects to another repository. Git writes the files there itself, since the
// two repositories may be on different disks. The pack lasts for only one job, so it is not
// compressed.
func (c *clone) packObjects(ctx context.Context, hashes []string, gitDir string) error {
	input, err := c.tempInputFile(strings.Join(hashes, "\n") + "\n")
	if err != nil {
		return err
	}
	defer input.Close()
	objects := filepath.Join(gitDir, "objects")
	output, ok, err := c.runGit(ctx, command{dir: c.dir, stdin: input,
		env: []string{"GIT_DIR=" + c.bare, "GIT_OBJECT_DIRECTORY=" + objects,
			"GIT_ALTERNATE_OBJECT_DIRECTORIES=" + quoteForGit(filepath.Join(c.bare, "objects"))},
		args: []string{"pack-objects", "-q", "--revs", "--delta-base-offset", "--window=0", "--compression=0",
			filepath.Join(objects, "pack", "pack")}})
	if err == nil && !ok {
		err = packingError(output, "copy commits to the checkout")
	}
	return err
}

// quoteForGit quotes a value for git's configuration or its lists of paths.
func quoteForGit(path string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(path) + `"`
}
