package upload

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/syserr"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
)

// GitScope says what a job gets beyond the usual export of a repository.
type GitScope struct {
	AllRefs    bool // every ref except the stash, and FETCH_HEAD
	OnlyPushed bool // AllRefs adds only the refs whose commits count as pushed
	// Bases are the branch names and commit hashes with which a build may compare HEAD. With AllRefs,
	// their files are sent. Those that the repository lacks are ignored.
	Bases    []string
	AllFiles bool // all older files, except the withdrawn ones

	addedFiles addedFiles
}

// addedFiles says which files GitScope.AllRefs adds at most. Each value includes the later ones.
type addedFiles int

const (
	filesOfHistories addedFiles = iota // all files of the refs, if HEAD has all of its own
	filesOfTips                        // those at the tip of each ref
	filesOfBases                       // those of the bases, or all within maxOlderBytes
	noAddedFiles
)

// findDir returns the directory for the state of exports with this scope. An export keeps objects
// that it no longer needs, so a narrower scope must not reuse that of a wider one.
func (s GitScope) findDir(stateDir string) string {
	if s.OnlyPushed {
		stateDir = filepath.Join(stateDir, "only-pushed")
	}
	switch {
	case s.AllRefs && s.AllFiles:
		return filepath.Join(stateDir, "all-refs-and-files")
	case s.AllFiles:
		return filepath.Join(stateDir, "all-files")
	case s.AllRefs:
		names := [...]string{filesOfHistories: "all-refs", filesOfTips: "all-tips", filesOfBases: "all-bases", noAddedFiles: "all-commits"}
		return filepath.Join(stateDir, names[s.addedFiles])
	}
	return stateDir
}

// narrow returns the scope to try after an export has failed that had the given files.
func (s GitScope) narrow(failed addedFiles) GitScope {
	if s.addedFiles == noAddedFiles {
		return GitScope{}
	}
	s.addedFiles = max(s.addedFiles, failed) + 1
	return s
}

// sendGit exports and sends the tree's repositories, in the widest scope that works. files are the
// tree's other files. What the job can do without is sent only after filesSent is closed.
func (r *Result) sendGit(
	ctx context.Context, store Store, stateDir string, files *bundle.Selection, filesSent <-chan struct{}, report []byte,
) (*stack, gitIdentity, error) {
	o := r.options
	for scope := o.GitScope; ; {
		dir := scope.findDir(stateDir)
		git := &stack{
			store: store, dir: filepath.Join(dir, "export"), file: filepath.Join(dir, "git"), most: maxGitLayers, isGit: true, findChunks: o.FindChunks,
			checkLimits: func() error { return o.checkLimits(files.Files(), files.Bytes) }, replacesDonors: o.ReplacesDonors,
		}
		exported, summary, err := exportGit(ctx, git.dir, r.repositories, scope, report)
		hasRefFiles := summary.addedFiles < filesOfBases
		if o.GitIsOptional || hasRefFiles {
			git.store = &delayedStore{Store: store, after: filesSent}
		}
		if err == nil && o.GitIsOptional {
			err = o.checkLimits(files.Files()+exported.Files(), files.Bytes+exported.Bytes)
		}
		if err == nil && (o.FindChunks != nil || hasRefFiles) { // the cluster measures only single layers, and none that borrows
			err = o.checkLimits(exported.Files(), exported.Bytes)
		}
		if err == nil {
			err = git.sendChanges(ctx, exported.Entries)
			if !isTooLarge(err) && !syserr.IsExhausted(err) {
				return git, summary.identity, err
			}
		}
		if hasRefFiles && !isTooLarge(err) && ctx.Err() == nil {
			_ = os.RemoveAll(git.dir) // It may have filled the disk. If it stays, the next export reports that.
		}
		if !scope.AllRefs || scope.AllFiles { // the user has asked for AllFiles
			return git, summary.identity, err
		}
		scope = scope.narrow(summary.addedFiles)
		if !scope.AllRefs {
			r.RefsError = err
		}
	}
}

func isTooLarge(err error) bool {
	_, isOverLimit := errors.AsType[*bundle.LimitError](err)
	return isOverLimit || client.Reason(err) == reason.Full
}
