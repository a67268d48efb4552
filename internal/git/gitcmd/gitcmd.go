// Package gitcmd runs git in a user's own working tree.
package gitcmd

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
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
	isForOtherRepository := slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--git-dir=") })
	if index := findOwnIndex(dir); index != "" && !isForOtherRepository {
		cmd.Env = append(cmd.Env, "GIT_INDEX_FILE="+index)
	}
	return cmd
}

// findOwnIndex returns the path in $GIT_INDEX_FILE if that index belongs to the repository of dir,
// and "" otherwise. In a pre-commit hook, that index holds what is being committed.
func findOwnIndex(dir string) string {
	index := os.Getenv("GIT_INDEX_FILE")
	if index == "" {
		return ""
	}
	repoRoot, _ := FindRootAndPrefix(dir)
	currentTop, _ := FindRootAndPrefix(".")
	if repoRoot == "" {
		return ""
	}
	if !filepath.IsAbs(index) {
		index = filepath.Join(currentTop, index)
	}
	isOwn := repoRoot == currentTop
	if _, err := os.Stat(filepath.Join(filepath.Dir(index), "HEAD")); err == nil { // a hook may have entered another repository
		isOwn = isSameDir(filepath.Dir(index), FindGitDir(repoRoot))
	}
	if _, err := os.Stat(index); err != nil || !isOwn {
		return ""
	}
	return index
}

// FindRootAndPrefix returns the root of the working tree: the nearest directory at or above dir that
// contains .git, with symbolic links resolved, or "" if there is none. prefix is the path from repoRoot
// to dir, and is empty or ends with a slash.
func FindRootAndPrefix(dir string) (repoRoot, prefix string) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	for ; err == nil; dir = filepath.Dir(dir) {
		if _, err := os.Lstat(filepath.Join(dir, ".git")); err == nil {
			return dir, prefix
		}
		if dir == filepath.Dir(dir) {
			break
		}
		prefix = filepath.Base(dir) + "/" + prefix
	}
	return "", ""
}

func isSameDir(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// FindGitDir returns the directory with HEAD and the index of the working tree at repoRoot.
func FindGitDir(repoRoot string) string {
	gitDir := filepath.Join(repoRoot, ".git")
	link, err := os.ReadFile(gitDir)
	if err != nil {
		return gitDir
	}
	// In a submodule or a linked worktree, .git is a file that points to the git directory.
	gitDir = strings.TrimSpace(strings.TrimPrefix(string(link), "gitdir:"))
	if filepath.IsAbs(gitDir) {
		return gitDir
	}
	return filepath.Join(repoRoot, gitDir)
}
