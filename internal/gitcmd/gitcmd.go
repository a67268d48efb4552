// Package gitcmd runs git in a user's own working tree.
package gitcmd

import (
	"context"
	"os/exec"
	"slices"
	"strings"
)

// repositoryVariables are set in git's hooks, and would point git at another directory's repository.
var repositoryVariables = []string{"GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY", "GIT_PREFIX"}

// New returns a git command for the repository of dir. Its messages are in English.
func New(ctx context.Context, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "git", append([]string{"-c", "core.fsmonitor="}, args...)...)
	cmd.Dir = dir
	cmd.Env = append(slices.DeleteFunc(cmd.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(repositoryVariables, name)
	}), "LC_ALL=C", "GIT_OPTIONAL_LOCKS=0")
	return cmd
}
