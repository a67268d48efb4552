package git

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A merge reads only the trees of its commits and of their merge bases, and the history only to find
// those bases. So a merge without history gets just these commits, and grafts that tell git which
// descends from which. Afterwards the grafts are removed, and the repository is an ordinary shallow one.

// ancestry maps commits to those of the others that are known to be their ancestors.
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

// addAncestor adds some commits, and an ancestor to each of them but the ancestor itself.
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
	if err == nil && !ok && text != "" { // it also fails, silently, if there are none
		err = fmt.Errorf("%w: %s", errDamaged, errorLine(text))
	}
	return slices.DeleteFunc(strings.Fields(text), func(word string) bool { return !isHash(word) }), err
}

// writeGrafts writes the clone's ancestry to the repository at gitDir.
func (c *clone) writeGrafts(gitDir string) error {
	var text strings.Builder
	for _, commit := range c.ancestry.commits() {
		fmt.Fprintln(&text, strings.Join(append([]string{commit}, c.ancestry[commit]...), " "))
	}
	err := errors.Join(os.MkdirAll(filepath.Join(gitDir, "info"), 0o755), appendToFile(filepath.Join(gitDir, "info", "grafts"), text.String()))
	if err == nil && c.hasShallowHistory() { // mergeCommit looks for this file. An entry would override a graft.
		err = appendToFile(filepath.Join(gitDir, "shallow"), "")
	}
	return err
}

// cutHistory ends the history at the merge and at each grafted commit, also in submodules.
func (w *worktree) cutHistory(ctx context.Context) error {
	said, ok, err := w.runProgram(ctx, nil, "sh", "-c", `git rev-parse HEAD >>.git/shallow && find .git -type f -path '*/info/grafts' -exec sh -c "$1" sh {} +`,
		"sh", `for f; do cut -d ' ' -f 1 "$f" >>"${f%/info/grafts}/shallow" && rm "$f" || exit; done`)
	if err == nil && !ok {
		err = fmt.Errorf("remove the history of the merge: %s", errorLine(said))
	}
	return err
}
