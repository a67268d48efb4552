package git

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A merge reads only the trees of its commits and of their merge bases. It needs the history only
// to find those bases. So a checkout without history gets just these commits, and git "replace"
// refs that say which commit descends from which. After the merge the refs are removed, which
// leaves an ordinary shallow repository.

// submoduleReplaceVersion is the minor version of git 2 from which a merge reads the replace refs of
// submodules. Before it, a submodule that the merge compares needs its history.
const submoduleReplaceVersion = 34

// ancestry maps each commit of a merge to the other commits in the map that are its ancestors.
type ancestry map[string][]string

// commits returns all commits, sorted.
func (a ancestry) commits() []string { return slices.Sorted(maps.Keys(a)) }

// findAncestry returns the requested commits and their merge bases. Git merges several bases with each
// other, so it includes their bases too.
func (c *clone) findAncestry(ctx context.Context) (ancestry, error) {
	a := ancestry{}
	var bases []string
	addBases := func(commit string, others []string) error {
		for _, other := range others {
			found, err := c.findMergeBases(ctx, commit, other)
			if err != nil {
				return err
			}
			for _, base := range found {
				a.addAncestor(base, base, commit, other)
				if !slices.Contains(bases, base) {
					bases = append(bases, base)
				}
			}
		}
		return nil
	}
	for i, commit := range c.commits {
		a.addAncestor(commit, commit)
		if err := addBases(commit, c.commits[:i]); err != nil {
			return nil, err
		}
	}
	for i := 0; i < len(bases); i++ { // the list grows meanwhile
		if err := addBases(bases[i], bases[:i]); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// addAncestor adds commits to the map, and records ancestor as an ancestor of each of them except
// itself.
func (a ancestry) addAncestor(ancestor string, commits ...string) {
	for _, commit := range commits {
		known := a[commit]
		if commit != ancestor && !slices.Contains(known, ancestor) {
			known = append(known, ancestor)
		}
		a[commit] = known
	}
}

func (c *clone) findMergeBases(ctx context.Context, one, other string) ([]string, error) {
	text, ok, err := c.readGitOutput(ctx, "merge-base", "--all", one, other)
	if err == nil && !ok && text != "" { // merge-base also fails, without a message, if there is no base
		err = fmt.Errorf("%w: %s", errDamaged, errorLine(text))
	}
	return slices.DeleteFunc(strings.Fields(text), func(word string) bool { return !isHash(word) }), err
}

// writeReplacements writes the clone's ancestry to the repository at gitDir.
func (c *clone) writeReplacements(ctx context.Context, gitDir string) error {
	refs := filepath.Join(gitDir, "refs", "replace")
	if err := os.MkdirAll(refs, 0o755); err != nil {
		return err
	}
	for _, commit := range c.ancestry.commits() {
		replacement, err := c.createReplacement(ctx, commit, gitDir)
		if err == nil {
			err = os.WriteFile(filepath.Join(refs, commit), []byte(replacement+"\n"), 0o644)
		}
		if err != nil {
			return err
		}
	}
	err := appendToFile(filepath.Join(gitDir, "weir-replaced"), strings.Join(c.ancestry.commits(), "\n")+"\n") // for cutHistory
	if err == nil && c.hasShallowHistory() {
		// mergeCommit checks that this file exists. Leave it empty, since an entry would override a
		// replace ref.
		err = appendToFile(filepath.Join(gitDir, "shallow"), "")
	}
	return err
}

// createReplacement stores a new commit that has the tree and date of commit, and its known
// ancestors as parents. git orders merge bases by that date. "git replace --graft" is not used,
// since it refuses the merge of a signed tag.
func (c *clone) createReplacement(ctx context.Context, commit, gitDir string) (hash string, err error) {
	format := "--format=tree %T%n"
	for _, ancestor := range c.ancestry[commit] {
		format += "parent " + ancestor + "%n"
	}
	text, ok, err := c.runInClone(ctx, "log", "-1", format+"author weir <> %ct +0000%ncommitter weir <> %ct +0000%n", commit, "--")
	if err == nil && !ok {
		err = fmt.Errorf("%w: %s", errDamaged, errorLine(text))
	}
	if err != nil {
		return "", err
	}
	input, err := c.tempInputFile(text)
	if err != nil {
		return "", err
	}
	defer input.Close()
	output, ok, err := c.runGit(ctx, command{dir: c.dir, stdin: input, env: []string{"GIT_DIR=" + gitDir},
		args: []string{"hash-object", "-w", "-t", "commit", "--literally", "--stdin"}})
	hash = strings.TrimSpace(output)
	if err == nil && (!ok || !isHash(hash)) {
		err = fmt.Errorf("replace commit %s: %s", commit, errorLine(output))
	}
	return hash, err
}

// cutHistory ends the history at the merge and at each replaced commit, also in submodules.
func (w *worktree) cutHistory(ctx context.Context) error {
	output, ok, err := w.runProgram(ctx, nil, "sh", "-c",
		`git rev-parse HEAD >>.git/shallow && find .git -type f -name weir-replaced -exec sh -c "$1" sh {} +`,
		"sh", `for f; do cat "$f" >>"${f%/*}/shallow" && rm "$f" "${f%/*}"/refs/replace/* || exit; done`)
	if err == nil && !ok {
		err = fmt.Errorf("remove the history of the merge: %s", errorLine(output))
	}
	return err
}
