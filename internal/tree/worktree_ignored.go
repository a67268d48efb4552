package tree

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// fewNames is how many names FindIgnored checks against the index at once, because more calls of git would cost more.
const fewNames = 32

// FindIgnored returns the subset of names that the repository at dir neither tracks nor would add.
// No name may be below a symbolic link.
func FindIgnored(ctx context.Context, dir string, names []string) (map[string]bool, error) {
	g := &gitDir{dir: dir}
	if len(names) <= fewNames {
		return g.findIgnored(ctx, names)
	}
	// git goes through its whole index for each name, so leave out the names that cannot be ignored.
	matchesRule, err := FindIgnoredByRules(ctx, dir, names)
	if err != nil {
		return nil, err
	}
	needsIndex, err := g.findDirsThatNeedIndex(ctx)
	if err != nil {
		return nil, err
	}
	candidates := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !matchesRule[name] && !isBelowAny(name, needsIndex)
	})
	return g.findIgnored(ctx, candidates)
}

// findDirsThatNeedIndex returns the directories in which git does not go by the rules on the disk alone. It
// refuses names in a submodule, and reads a .gitignore from the index if a sparse checkout lacks it.
func (g *gitDir) findDirsThatNeedIndex(ctx context.Context) (map[string]bool, error) {
	out, err := g.runGit(ctx, "", "ls-files", "-z", "-t", "--stage", "--", ":/")
	dirs := map[string]bool{}
	for line := range strings.SplitSeq(out, "\x00") {
		about, name, _ := strings.Cut(line, "\t")
		isSubmodule := strings.Contains(about, " 160000 ")
		isSkippedRules := strings.HasPrefix(about, "S ") && path.Base(name) == ".gitignore"
		switch {
		case isSubmodule:
			dirs[name] = true
		case !isSkippedRules || isRegularFile(filepath.Join(g.dir, name)):
		case path.Base(path.Dir(name)) == "..": // the rules are above g.dir
			dirs["."] = true
		default:
			dirs[path.Dir(name)] = true
		}
	}
	return dirs, err
}

func isRegularFile(name string) bool {
	info, err := os.Lstat(name)
	return err == nil && info.Mode().IsRegular()
}

// isBelowAny reports whether a name is below one of the directories, of which "." is the top.
func isBelowAny(name string, dirs map[string]bool) bool {
	for name != "." && name != "/" {
		name = path.Dir(name)
		if dirs[name] {
			return true
		}
	}
	return false
}

// FindIgnoredByRules is like FindIgnored, but does not consult git's index. With the index, git
// treats a name as tracked if tracked files are below it, as happens when a file has replaced their
// directory.
func FindIgnoredByRules(ctx context.Context, dir string, names []string) (map[string]bool, error) {
	return (&gitDir{dir: dir}).findIgnored(ctx, names, "--no-index")
}

func (g *gitDir) findIgnored(ctx context.Context, names []string, options ...string) (map[string]bool, error) {
	if len(names) == 0 {
		return nil, nil
	}
	// "./" keeps git from reading a leading colon as pathspec magic
	input := "./" + strings.Join(names, "\x00./") + "\x00"
	out, err := g.runGit(ctx, input, append([]string{"check-ignore", "-z", "--stdin"}, options...)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 { // no name is ignored
		return nil, nil
	}
	isIgnored := map[string]bool{}
	for name := range strings.SplitSeq(out, "\x00") {
		isIgnored[strings.TrimPrefix(name, "./")] = true
	}
	return isIgnored, err
}
