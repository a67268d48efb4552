package jobfiles

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/artifacts"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// The next command in a workspace undoes the changes that were not sent back to the user. So when
// something large, such as a core dump or a directory of packages, exceeds the pool's limits, the
// code in this file still saves the edits that the user typed.

// salvageChanges packs as many of the changes as fit into the limits. They are not written back,
// and are available only through "weir job download". refusal says why not everything was packed.
func (a *Attempt) salvageChanges(ctx context.Context, request artifacts.Request, refusal error) (*Artifacts, error) {
	deleted := request.Changes.Deleted
	if request.Limits.Check(0, 2*int64(len(deleted))) != nil {
		// drop a large list of deletions, since the written files matter more
		deleted = nil
	}
	var exceptions []string
	commits := request.Changes.Commits
	files, bytes := measureCommits(commits)
	if request.Limits.Check(2*files, 2*bytes) != nil {
		commits = nil
		files = 0
		bytes = 0
		exceptions = append(exceptions, "the commits and stashes")
	}
	if len(deleted) > 0 {
		files++
		bytes += int64(len(deleted))
	}
	kept, leftOut := chooseFitting(request.Changes.Written, files, bytes, request.Limits)
	if len(kept)+len(deleted)+len(commits) == 0 {
		return nil, refusal
	}
	request.Patterns = nil
	request.AreRequired = false
	request.Changes.Changes = &dirsync.Changes{Written: kept, Deleted: deleted, Commits: commits}
	request.Changes.IsWithheld = true
	packed, err := artifacts.Pack(ctx, request)
	if err != nil {
		return nil, refusal
	}
	if len(leftOut) > 0 {
		exceptions = append(exceptions, logline.DescribeNames(leftOut))
	}
	refusal = fmt.Errorf("%w; weir job download %d has the changes in %s", refusal, a.grant.Proof.GetJob(), layers.ChangedFiles)
	if len(exceptions) > 0 {
		refusal = fmt.Errorf("%w, except %s", refusal, strings.Join(exceptions, ", and "))
	}
	return &Artifacts{Packed: packed, Refusal: refusal, attempt: a}, nil
}

// measureCommits returns how many files and directories the commits add to the artifacts, and their size.
func measureCommits(commits []dirsync.Commits) (files, bytes int64) {
	names := map[string]bool{}
	for _, c := range commits {
		for _, e := range c.Files {
			bytes += e.Size
			for name := c.StoredName(e); name != layers.ChangesDir; name = path.Dir(name) {
				names[name] = true
			}
		}
	}
	return int64(len(names)), bytes
}

// chooseFitting selects the written files that fit into the limits, of which files and bytes are
// already used. It prefers files that look hand-written: first those in the top-level directories
// with the fewest changes, and then small ones.
func chooseFitting(written []bundle.Entry, files, bytes int64, limits bundle.Limits) (kept []bundle.Entry, leftOut []string) {
	topOf := func(e bundle.Entry) string {
		top, _, _ := strings.Cut(e.Name, "/")
		return top
	}
	changesIn := map[string]int{}
	for _, e := range written {
		changesIn[topOf(e)]++
	}
	files += int64(strings.Count(layers.ChangedFiles, "/") + 1)
	for _, e := range slices.SortedStableFunc(slices.Values(written), func(a, b bundle.Entry) int {
		return cmp.Or(cmp.Compare(changesIn[topOf(a)], changesIn[topOf(b)]), cmp.Compare(a.Size, b.Size))
	}) {
		withDirs := int64(strings.Count(e.Name, "/") + 1) // an upper bound: the file and all its parent directories
		if limits.Check(files+withDirs, bytes+e.Size) != nil {
			leftOut = append(leftOut, e.Name)
			continue
		}
		kept = append(kept, e)
		files += withDirs
		bytes += e.Size
	}
	return kept, leftOut
}
