package gitexport

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// fetchedRef is a line of FETCH_HEAD.
type fetchedRef struct {
	object    string
	mergeNote string // "not-for-merge", or empty
	what      string // "branch 'NAME' of " or the like; empty for the source's HEAD
	source    string // an address, which may hold a secret
}

var fetchHeadLine = lazyregexp.New(`^([0-9a-f]{40,64})\t([a-z-]*)\t([a-z -]*'[^ ]+' of )?(.*)`)

func (x *export) findFetchHead() string {
	return filepath.Join(gitcmd.FindGitDir(x.from), "FETCH_HEAD")
}

func (x *export) readFetchHead() (fetched []fetchedRef) {
	text, _ := os.ReadFile(x.findFetchHead()) // missing until the first fetch
	for line := range strings.Lines(string(text)) {
		fields := fetchHeadLine.FindStringSubmatch(line)
		if fields != nil {
			fetched = append(fetched, fetchedRef{object: fields[1], mergeNote: fields[2], what: fields[3], source: fields[4]})
		}
	}
	return fetched
}

// dropFetched removes lines of FETCH_HEAD. With the first it removes all, or the name would mean another commit.
func (r *refs) dropFetched(isDropped func(object string) bool) {
	if len(r.fetched) > 0 && isDropped(r.fetched[0].object) {
		r.fetched = nil
	}
	r.fetched = slices.DeleteFunc(r.fetched, func(f fetchedRef) bool { return isDropped(f.object) })
}

// listFetchedTips returns the objects that the last git fetch has got from another repository. A CI
// system often fetches a commit by its hash, and then no remote-tracking branch has it.
func (x *export) listFetchedTips(ctx context.Context) (ids []string) {
	for _, f := range x.refs.fetchHead {
		if _, ok := x.isOwnSource[f.source]; !ok {
			x.isOwnSource[f.source] = x.isOwnRepository(ctx, f.source)
		}
		if !x.isOwnSource[f.source] {
			ids = append(ids, f.object)
		}
	}
	return ids
}

// isOwnRepository reports whether the source of a fetch is the user's own repository. It is, for
// example, after git pull on a branch that tracks a local branch.
func (x *export) isOwnRepository(ctx context.Context, source string) bool {
	theirs, err := statCommonDir(ctx, x.makeAbsolute(strings.TrimPrefix(source, "file://")))
	if err != nil { // the source is a URL, or no longer exists
		return false
	}
	ours, err := statCommonDir(ctx, x.from)
	return err == nil && os.SameFile(ours, theirs)
}

// statCommonDir describes the directory that all working trees of the repository at dir share.
func statCommonDir(ctx context.Context, dir string) (os.FileInfo, error) {
	if _, err := os.Stat(dir); err != nil {
		return nil, err
	}
	out, err := gitcmd.Run(ctx, dir, nil, "rev-parse", "--git-common-dir")
	if err != nil {
		return nil, err
	}
	common := strings.TrimSuffix(out, "\n")
	if !filepath.IsAbs(common) {
		common = filepath.Join(dir, common)
	}
	return os.Stat(common)
}
