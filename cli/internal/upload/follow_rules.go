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

// git can only say what it ignores now. A file may be made just before a checkout changes the rules, so a session also
// asks the rules of its last listing about each new name.

// ruleTexts are the ignore rules of a tree by the prefixes of their directories. A repository's own come first.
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
		if f := &files[i]; f.Type == tree.Directory { // a .gitignore may ignore itself
			addFile(f.Name+"/", filepath.Join(top, f.Name, ".gitignore"))
		}
	}
	return texts
}

// wasIgnored reports whether a name in a repository is new to the view, and the rules of the last listing ignore it.
// That of a directory ends with a slash.
func (v *view) wasIgnored(r *repository, name string) bool {
	name, isDir := strings.CutSuffix(r.prefix+name, "/")
	return tree.Find(v.files, name) == nil && v.findRules(r, name).IsIgnored(name, isDir)
}

// wasIgnoredInTree is wasIgnored for a name from the top of the tree.
func (v *view) wasIgnoredInTree(name string) bool {
	r := findRepository(v.repositories, name)
	return r != nil && v.wasIgnored(r, name[len(r.prefix):])
}

// findRules returns the rules of the directory that has a name.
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

// mayBeHeld reports whether one of some names is new to the view, and needs a listing to tell if it may be sent.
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

// listHolding is listAll, and holds the files that git has stopped ignoring since the last listing.
func (f *Follower) listHolding(ctx context.Context) (*listing, error) {
	v := f.view
	var checked []string // if the next listing has just these again, git tracks them, or --include matches them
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
