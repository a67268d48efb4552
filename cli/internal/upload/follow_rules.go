package upload

import (
	"context"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/gitcmd"
	"github.com/weirbuild/weir/internal/tree"
)

// git can only say what it ignores now. An ignored file may be created just before a checkout
// changes the ignore rules, and must not be uploaded then. So a live session saves the rules at
// each listing of the tree, and checks each new file against the saved rules too.

// ruleTexts holds the text of a tree's ignore rules, keyed by directory prefix. At a repository's
// root, the rules from .git/info/exclude come before those of .gitignore.
type ruleTexts map[string]string

func readRules(top string, files []tree.File, repositories []repository) ruleTexts {
	texts := ruleTexts{}
	addFile := func(prefix, file string) {
		if text, err := os.ReadFile(file); err == nil {
			texts[prefix] += string(text) + "\n"
		}
	}
	for _, r := range repositories {
		addFile(r.prefix, filepath.Join(gitcmd.FindGitDir(r.dir), "info", "exclude"))
	}
	addFile("", filepath.Join(top, ".gitignore"))
	for i := range files {
		// Look in every directory, because a .gitignore that ignores itself is not in files.
		if f := &files[i]; f.Type == tree.Directory {
			addFile(f.Name+"/", filepath.Join(top, f.Name, ".gitignore"))
		}
	}
	return texts
}

// wasIgnored reports whether name, which is relative to repository r, is new since the last listing
// and is ignored by the rules saved at that listing. A directory's name ends with a slash.
func (v *view) wasIgnored(r *repository, name string) bool {
	name, isDir := strings.CutSuffix(r.prefix+name, "/")
	return tree.Find(v.files, name) == nil && v.findRules(r, name).IsIgnored(name, isDir)
}

// wasIgnoredInTree is like wasIgnored, for a name relative to the root of the working tree.
func (v *view) wasIgnoredInTree(name string) bool {
	r := findRepository(v.repositories, name)
	return r != nil && v.wasIgnored(r, name[len(r.prefix):])
}

// findRules returns the saved ignore rules that apply in the directory that contains name.
func (v *view) findRules(r *repository, name string) *tree.IgnoreRules {
	prefix, _ := path.Split(name)
	if v.parsedRules[prefix] == nil {
		var outer *tree.IgnoreRules
		if prefix != r.prefix {
			outer = v.findRules(r, strings.TrimSuffix(prefix, "/"))
		}
		v.parsedRules[prefix] = tree.ParseIgnoreRules([]byte(v.rules[prefix]), prefix, outer)
	}
	return v.parsedRules[prefix]
}

// mayBeHeld reports whether any of names is a new file that may have to be held back from the
// upload. Only a full listing can decide that.
func (v *view) mayBeHeld(names []string) bool {
	heldIn := map[*repository]tree.NameSet{}
	for _, name := range names {
		r := findRepository(v.repositories, name)
		if r == nil || tree.Find(v.files, name) != nil {
			continue
		}
		var err error
		if heldIn[r] == nil {
			heldIn[r], err = tree.ReadHeld(r.dir)
		}
		if err != nil || heldIn[r].Covers(name[len(r.prefix):]) || v.wasIgnored(r, name[len(r.prefix):]) {
			return true
		}
	}
	return false
}

// listHolding is like listAll, but first holds back from uploads the files that git has stopped
// ignoring since the last listing.
func (f *Follower) listHolding(ctx context.Context) (*listing, error) {
	v := f.view
	// checked holds the previous round's suspects. If they are listed again after being held, then
	// git tracks them or --include matches them, and they may be sent.
	var checked []string
	for ctx.Err() == nil {
		now, err := v.listAll(ctx)
		if err != nil {
			return nil, err
		}
		f.result.repositories = v.repositories
		var suspects []string
		for i := range now.files {
			if file := &now.files[i]; isFileOrLink(file) && v.wasIgnoredInTree(file.Name) {
				suspects = append(suspects, file.Name)
			}
		}
		rules := readRules(v.options.Dir, now.files, v.repositories)
		if maps.Equal(rules, v.rules) && slices.Equal(suspects, checked) {
			return now, nil
		}
		if _, err := f.result.updateHeld(ctx, true, v.wasIgnored, nil); err != nil {
			return nil, err
		}
		v.rules, checked = rules, suspects
		clear(v.parsedRules)
	}
	return nil, ctx.Err()
}
