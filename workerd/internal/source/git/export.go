//go:build linux

package git

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// exportTo copies the commits and their history to a repository at gitDir, as one pack. It
// creates the repository if necessary. The copy shares no files with the clone.
func (c *clone) exportTo(ctx context.Context, r Request, gitDir string) error {
	var wanted []string
	if !r.needsHistory() { // the clone may have it from other jobs
		wanted = append(wanted, "--shallow "+c.commits[0])
	}
	wanted = append(wanted, r.Commits...)
	if _, err := os.Lstat(gitDir); err != nil {
		refs, err := c.exportedRefs(ctx, r)
		if err != nil {
			return err
		}
		for _, ref := range refs {
			wanted = append(wanted, ref.hash)
		}
		if err = c.initRepository(ctx, r.URL, gitDir); err == nil {
			err = c.writeRefs(gitDir, refs)
		}
		if err != nil {
			return fmt.Errorf("make checkout: %w", err)
		}
	}
	if err := c.writeShallowFile(ctx, r, gitDir); err != nil {
		return err
	}
	if err := c.exportLFS(gitDir); err != nil {
		return err
	}
	return c.packObjects(ctx, wanted, gitDir)
}

// initRepository makes an empty repository.
func (c *clone) initRepository(ctx context.Context, url, gitDir string) error {
	tree := filepath.Dir(gitDir)
	if err := os.MkdirAll(tree, 0o755); err != nil {
		return err
	}
	said, ok, err := c.runGit(ctx, command{dir: tree, env: []string{"GIT_DIR=" + gitDir, "GIT_WORK_TREE=" + tree},
		args: []string{"init", "--quiet", "--template=", "--initial-branch=none", "--object-format=" + c.format}})
	if err != nil {
		return err
	}
	if !ok {
		return errors.New(errorLine(said))
	}
	// Relative addresses of submodules need the origin, and so does a job's own git fetch.
	return appendToFile(filepath.Join(gitDir, "config"), "[remote \"origin\"]\n\turl = "+quoteForGit(url)+"\n\tfetch = +refs/heads/*:refs/remotes/origin/*\n")
}

func appendToFile(path, text string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// packObjects copies commits and refs, with their history, to another repository. Git writes the files
// itself, since the two may be on different disks.
func (c *clone) packObjects(ctx context.Context, hashes []string, gitDir string) error {
	input, err := c.tempInputFile(strings.Join(hashes, "\n") + "\n")
	if err != nil {
		return err
	}
	defer input.Close()
	objects := filepath.Join(gitDir, "objects")
	said, ok, err := c.runGit(ctx, command{dir: c.dir, stdin: input,
		env:  []string{"GIT_DIR=" + c.bare, "GIT_OBJECT_DIRECTORY=" + objects, "GIT_ALTERNATE_OBJECT_DIRECTORIES=" + quoteForGit(filepath.Join(c.bare, "objects"))},
		args: []string{"pack-objects", "-q", "--revs", "--delta-base-offset", filepath.Join(objects, "pack", "pack")}})
	switch {
	case err != nil:
		return err
	case ok:
		return nil
	case classifyFault(said) == faultMachine:
		return fmt.Errorf("copy history to the checkout: %s", errorLine(said))
	}
	return fmt.Errorf("%w: %s", errDamaged, errorLine(said))
}

// quoteForGit quotes a value for git's configuration or its lists of paths.
func quoteForGit(path string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(path) + `"`
}
