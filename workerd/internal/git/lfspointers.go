package git

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// A worker without git-lfs would build with pointers in place of files. So it uses git alone to find out whether
// a commit has a pointer that git-lfs would replace, and then leaves the job to another worker.

// refusePointers returns a *jobfault.Failure if a checkout of the commits needs git-lfs.
func (c *clone) refusePointers(ctx context.Context) error {
	for _, commit := range c.commits {
		names, err := c.listNeededPointers(ctx, commit)
		if err != nil {
			return err
		}
		if len(names) > 0 {
			outage.NoteLackOfAccess(ctx)
			return newFailure("%s keeps %s in Git LFS, but this worker has no git-lfs: install it and restart the worker, "+
				"or exclude the files that the build does not need with lfs.fetchexclude in .lfsconfig", c.url, names[0])
		}
	}
	return nil
}

// listNeededPointers returns the names of a commit's pointers that .lfsconfig does not exclude.
func (c *clone) listNeededPointers(ctx context.Context, commit string) ([]string, error) {
	config, err := c.readLFSConfig(ctx, commit)
	if err != nil {
		return nil, err
	}
	// git applies a commit's attributes only from an index, and needs a working tree for that, which stays empty.
	dir, err := os.MkdirTemp(c.bare, "pointers-")
	if err != nil {
		return nil, fmt.Errorf("look for Git LFS pointers: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // anything left goes with the clone
	if _, err := c.listWithIndex(ctx, dir, "read-tree", commit); err != nil {
		return nil, err
	}
	names, err := c.listPointers(ctx, dir)
	if err != nil {
		return nil, err
	}
	if patterns := config["lfs.fetchinclude"]; patterns != "" {
		isIncluded, err := c.matchLFSPatterns(ctx, dir, patterns)
		if err != nil {
			return nil, err
		}
		names = slices.DeleteFunc(names, func(name string) bool { return !isIncluded[name] })
	}
	isExcluded, err := c.matchLFSPatterns(ctx, dir, config["lfs.fetchexclude"])
	return slices.DeleteFunc(names, func(name string) bool { return isExcluded[name] }), err
}

// listPointers returns the names of the pointers in the index in dir.
func (c *clone) listPointers(ctx context.Context, dir string) ([]string, error) {
	names, err := c.listWithIndex(ctx, dir, "grep", "--cached", "-l", "-E", "-e", "^oid sha256:[0-9a-f]{64}", "--", inLFS)
	if err != nil || len(names) == 0 {
		return nil, err
	}
	// A binary file, such as an archive, may contain a pointer without being one. grep -I would skip it, but
	// also each pointer with the attribute binary or -diff. ls-files --eol judges only the content.
	lines, err := c.listWithIndex(ctx, dir, "ls-files", "--cached", "--eol", "--", inLFS)
	isBinary := map[string]bool{}
	for _, line := range lines {
		endings, name, _ := strings.Cut(line, "\t")
		isBinary[name] = strings.HasPrefix(endings, "i/-text")
	}
	return slices.DeleteFunc(names, func(name string) bool { return isBinary[name] }), err
}

// inLFS is the pathspec of the files that have the attribute of Git LFS.
const inLFS = ":(attr:filter=lfs)"

// matchLFSPatterns returns the set of files that match a setting of git-lfs: patterns as in .gitignore, with commas between them.
func (c *clone) matchLFSPatterns(ctx context.Context, dir, patterns string) (map[string]bool, error) {
	args := []string{"ls-files", "--cached", "--ignored"}
	for pattern := range strings.SplitSeq(patterns, ",") {
		args = append(args, "--exclude="+strings.TrimSpace(pattern))
	}
	names, err := c.listWithIndex(ctx, dir, append(args, "--", inLFS)...)
	matches := map[string]bool{}
	for _, name := range names {
		matches[name] = true
	}
	return matches, err
}

// listWithIndex runs git with dir as its working tree and the place of its index, and returns the lines that it prints.
func (c *clone) listWithIndex(ctx context.Context, dir string, args ...string) ([]string, error) {
	// Discard git's standard error, which shares a pipe with its output. git grep exits with 1 if it finds nothing.
	const script = `git "$@" 2>/dev/null; test $? -le 1`
	var lines strings.Builder
	_, ok, err := c.runGit(ctx, command{
		program: "sh", dir: dir, local: true, log: &lines, args: append([]string{"-c", script, "sh"}, args...),
		env: []string{"GIT_DIR=" + c.bare, "GIT_WORK_TREE=" + dir, "GIT_INDEX_FILE=" + filepath.Join(dir, "index")},
	})
	if err == nil && !ok {
		err = fmt.Errorf("look for the Git LFS pointers of %s: git %s has failed", c.url, args[0])
	}
	return strings.FieldsFunc(lines.String(), func(r rune) bool { return r == '\n' }), err
}
