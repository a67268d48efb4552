package upload

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/gitcmd"
)

// listFetchedTips returns the objects that the last git fetch has got from another repository. A CI
// system often fetches a commit by its hash, and then no remote-tracking branch has it.
func (x *export) listFetchedTips(ctx context.Context) (ids []string) {
	text, _ := os.ReadFile(filepath.Join(gitcmd.FindGitDir(x.from), "FETCH_HEAD")) // missing until the first fetch
	idsBySource := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		// The fields are an id, a note for git merge, and "branch 'NAME' of SOURCE" or the like.
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), "\t", 3)
		if len(fields) < 3 {
			continue
		}
		source := fields[2]
		if _, after, ok := strings.Cut(source, "' of "); ok {
			source = after
		}
		idsBySource[source] = append(idsBySource[source], fields[0])
	}
	for source, fetched := range idsBySource {
		if !x.isOwnRepository(ctx, source) {
			ids = append(ids, fetched...)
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
	out, err := runGit(ctx, dir, nil, "rev-parse", "--git-common-dir")
	if err != nil {
		return nil, err
	}
	common := strings.TrimSuffix(out, "\n")
	if !filepath.IsAbs(common) {
		common = filepath.Join(dir, common)
	}
	return os.Stat(common)
}
