package upload

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
)

// GitScope says what a job gets beyond the usual export of a repository.
type GitScope struct {
	AllRefs bool // every ref except the stash, and FETCH_HEAD
	// Bases are the branch names and commit hashes with which a build may compare HEAD. With AllRefs,
	// their files are sent. Those that the repository lacks are ignored.
	Bases    []string
	AllFiles bool // all older files, except the withdrawn ones

	omitsAddedFiles bool // AllRefs adds only commits
}

// findDir returns the directory for the state of exports with this scope. An export never drops
// objects, so a narrower scope must not reuse that of a wider one.
func (s GitScope) findDir(stateDir string) string {
	switch {
	case s.AllRefs && s.AllFiles:
		return filepath.Join(stateDir, "all-refs-and-files")
	case s.AllFiles:
		return filepath.Join(stateDir, "all-files")
	case s.omitsAddedFiles:
		return filepath.Join(stateDir, "all-commits")
	case s.AllRefs:
		return filepath.Join(stateDir, "all-refs")
	}
	return stateDir
}

// listFallbacks returns the scope, and then the narrower ones that are better than no .git.
// AllFiles has none, since the user has asked for it.
func (s GitScope) listFallbacks() []GitScope {
	if !s.AllRefs || s.AllFiles {
		return []GitScope{s}
	}
	return []GitScope{s, {AllRefs: true, Bases: s.Bases, omitsAddedFiles: true}, {}}
}

// sendGit exports and sends the tree's repositories, in the widest scope that works. files are the
// tree's other files.
func (r *Result) sendGit(
	ctx context.Context, store Store, stateDir string, files *bundle.Selection, report []byte,
) (git *stack, identity gitIdentity, err error) {
	o := r.options
	for _, scope := range o.GitScope.listFallbacks() {
		if !scope.AllRefs {
			r.RefsError = err
		}
		dir := scope.findDir(stateDir)
		git = &stack{
			store: store, dir: filepath.Join(dir, "export"), file: filepath.Join(dir, "git"), most: maxGitLayers, isGit: true, findChunks: o.FindChunks,
			checkLimits: func() error { return o.checkLimits(files.Files(), files.Bytes) },
		}
		var exported *bundle.Selection
		exported, identity, err = exportGit(ctx, git.dir, r.repositories, scope, report)
		if err == nil && o.GitIsOptional {
			err = o.checkLimits(files.Files()+exported.Files(), files.Bytes+exported.Bytes)
		}
		if err == nil && o.FindChunks != nil { // the cluster cannot measure a layer that borrows
			err = o.checkLimits(exported.Files(), exported.Bytes)
		}
		if err != nil {
			continue
		}
		err = git.sendChanges(ctx, exported.Entries)
		if !isTooLarge(err) {
			break
		}
	}
	return git, identity, err
}

func isTooLarge(err error) bool {
	_, isOverLimit := errors.AsType[*bundle.LimitError](err)
	return isOverLimit || client.Reason(err) == reason.Full
}
