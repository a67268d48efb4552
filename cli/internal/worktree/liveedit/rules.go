package liveedit

import (
	"context"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/tree"
)

// git can only say what it ignores now. An ignored file may be created just before a checkout
// changes the ignore rules, and must not be uploaded then. So a live session saves the rules at
// each listing of the tree, and checks each new file against the saved rules too.

// ruleTexts holds the text of a tree's ignore rules, keyed by directory prefix. At a repository's
// root, the rules from .git/info/exclude come before those of .gitignore.
type ruleTexts map[string]string

// view adds to a View what only a live session needs to remember.
type view struct {
	*upload.View
	rules       ruleTexts // the ignore rules at the last listing
	parsedRules map[string]*tree.IgnoreRules
	// unlisted holds the names that are no longer uploaded but that the job keeps, because they
	// still existed locally when they disappeared from the listing.
	unlisted map[string]bool
}

func readRules(treeRoot string, files []tree.File, repositories []gitexport.Repository) ruleTexts {
	texts := ruleTexts{}
	addFile := func(prefix, file string) {
		if text, err := os.ReadFile(file); err == nil {
			texts[prefix] += string(text) + "\n"
		}
	}
	for _, r := range repositories {
		addFile(r.Prefix, filepath.Join(gitcmd.FindGitDir(r.Dir), "info", "exclude"))
	}
	addFile("", filepath.Join(treeRoot, ".gitignore"))
	for i := range files {
		// Look in every directory, because a .gitignore that ignores itself is not in files.
		if f := &files[i]; f.Type == tree.Directory {
			addFile(f.Name+"/", filepath.Join(treeRoot, f.Name, ".gitignore"))
		}
	}
	return texts
}

// wasIgnored reports whether name, which is relative to repository r, is new since the last listing
// and is ignored by the rules saved at that listing. A directory's name ends with a slash.
func (v *view) wasIgnored(r *gitexport.Repository, name string) bool {
	name, isDir := strings.CutSuffix(r.Prefix+name, "/")
	return tree.Find(v.Files, name) == nil && v.findRules(r, name).IsIgnored(name, isDir)
}

// wasIgnoredInTree is like wasIgnored, for a name relative to the root of the working tree.
func (v *view) wasIgnoredInTree(name string) bool {
	r := gitexport.FindRepository(v.Repositories, name)
	return r != nil && v.wasIgnored(r, name[len(r.Prefix):])
}

// findRules returns the saved ignore rules that apply in the directory that contains name.
func (v *view) findRules(r *gitexport.Repository, name string) *tree.IgnoreRules {
	prefix, _ := path.Split(name)
	if v.parsedRules[prefix] == nil {
		var outer *tree.IgnoreRules
		if prefix != r.Prefix {
			outer = v.findRules(r, strings.TrimSuffix(prefix, "/"))
		}
		v.parsedRules[prefix] = tree.ParseIgnoreRules([]byte(v.rules[prefix]), prefix, outer)
	}
	return v.parsedRules[prefix]
}

// mayBeHeld reports whether any of names is a new file that may have to be held back from the
// upload. Only a full listing can decide that.
func (v *view) mayBeHeld(names []string) bool {
	heldIn := map[*gitexport.Repository]tree.NameSet{}
	for _, name := range names {
		r := gitexport.FindRepository(v.Repositories, name)
		if r == nil || tree.Find(v.Files, name) != nil {
			continue
		}
		var err error
		if heldIn[r] == nil {
			heldIn[r], err = tree.ReadStillIgnored(r.Dir)
		}
		if err != nil || heldIn[r].Covers(name[len(r.Prefix):]) || v.wasIgnored(r, name[len(r.Prefix):]) {
			return true
		}
	}
	return false
}

// listHolding is like ListAll, but first holds back from uploads the files that git has stopped
// ignoring since the last listing.
func (f *Follower) listHolding(ctx context.Context) (*upload.Listing, error) {
	v := f.view
	// checked holds the previous round's suspects. If they are listed again after being held, then
	// git tracks them or --include matches them, and they may be sent.
	var checked []string
	for ctx.Err() == nil {
		now, err := v.ListAll(ctx)
		if err != nil {
			return nil, err
		}
		f.sent.NoteRepositories(v.View)
		var suspects []string
		for i := range now.Files {
			if file := &now.Files[i]; upload.IsFileOrLink(file) && v.wasIgnoredInTree(file.Name) {
				suspects = append(suspects, file.Name)
			}
		}
		rules := readRules(v.Options.Dir, now.Files, v.Repositories)
		if maps.Equal(rules, v.rules) && slices.Equal(suspects, checked) {
			return now, nil
		}
		if err := f.sent.HoldUnignored(ctx, v.wasIgnored); err != nil {
			return nil, err
		}
		v.rules = rules
		checked = suspects
		clear(v.parsedRules)
	}
	return nil, ctx.Err()
}
