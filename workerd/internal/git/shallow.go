package git

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// withoutHistory returns the clone for jobs that need no history. It is separate, so that other
// jobs never find a commit without history.
func (c *clone) withoutHistory() *clone {
	own := *c
	own.shallow = true
	own.bare = strings.TrimSuffix(c.bare, ".git") + "-shallow.git"
	return &own
}

// errNoShallowFetch means that the server does not send commits without their history.
var errNoShallowFetch = errors.New("the server does not support shallow fetches")

// depthArgs returns the fetch options for how much history to get. The server's repository may itself
// be a shallow clone, as is common in CI. It then sends what it has.
func (c *clone) depthArgs() []string {
	switch {
	case c.shallow:
		return []string{"--depth=1"}
	case c.hasShallowHistory():
		return []string{"--update-shallow", "--depth=2147483647"} // git treats this depth as unlimited
	}
	return []string{"--update-shallow"}
}

// hasShallowHistory reports whether any history in the clone is incomplete.
func (c *clone) hasShallowHistory() bool {
	_, err := os.Stat(filepath.Join(c.bare, "shallow"))
	return err == nil
}

// copyShallowBoundary records in the repository at gitDir where the server's history is cut off.
func (c *clone) copyShallowBoundary(ctx context.Context, r Request, gitDir string) error {
	ends, err := c.shallowBoundary(ctx, r)
	if err != nil || len(ends) == 0 {
		return err
	}
	if err := appendToFile(filepath.Join(gitDir, "shallow"), strings.Join(ends, "\n")+"\n"); err != nil {
		return fmt.Errorf("make checkout: %w", err)
	}
	return nil
}

// shallowBoundary returns the commits in this history whose parents are missing.
func (c *clone) shallowBoundary(ctx context.Context, r Request) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(c.bare, "shallow"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the clone's shallow file: %w", err)
	}
	lacking := strings.Fields(string(text))
	args := []string{"rev-list", "--max-parents=0"}
	if r.Tags {
		args = append(args, "--tags")
	}
	if r.needsBranches() {
		args = append(args, "--branches")
	}
	first, ok, err := c.readGitOutput(ctx, slices.Concat(args, []string{"--end-of-options"}, c.commits)...)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, fmt.Errorf("%w: %s", errDamaged, errorLine(first))
	}
	return slices.DeleteFunc(strings.Fields(first), func(hash string) bool { return !slices.Contains(lacking, hash) }), nil
}
