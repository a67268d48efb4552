package jobfiles

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/artifacts"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

// The next command undoes changes that have not come back. So a core dump or a directory of packages that is over the
// pool's limits must not take with it what the user has typed.

// salvageChanges packs as many of the changes as fit, for weir job download only. refusal is why not all was packed.
func (a *Attempt) salvageChanges(ctx context.Context, request artifacts.Request, refusal error) (*Artifacts, error) {
	deleted := request.Changes.Deleted
	if request.Limits.Check(0, 2*int64(len(deleted))) != nil { // the files matter more
		deleted = nil
	}
	kept, leftOut := chooseFitting(request.Changes.Written, deleted, request.Limits)
	if len(kept)+len(deleted) == 0 {
		return nil, refusal
	}
	request.Patterns, request.AreRequired = nil, false
	request.Changes.Changes, request.Changes.IsWithheld = &workspace.Changes{Written: kept, Deleted: deleted}, true
	packed, err := artifacts.Pack(ctx, request)
	if err != nil {
		return nil, refusal
	}
	exceptions := ""
	if len(leftOut) > 0 {
		exceptions = ", except " + describeNames(leftOut)
	}
	refusal = fmt.Errorf("%w; weir job download %d has the changes in %s%s", refusal, a.grant.Proof.GetJob(), layers.ChangedFiles, exceptions)
	return &Artifacts{Packed: packed, Refusal: refusal, attempt: a}, nil
}

// chooseFitting prefers what looks typed by hand: files in the top directories with the fewest changes, and small ones.
func chooseFitting(written []bundle.Entry, deleted []byte, limits bundle.Limits) (kept []bundle.Entry, leftOut []string) {
	topOf := func(e bundle.Entry) string {
		top, _, _ := strings.Cut(e.Name, "/")
		return top
	}
	changesIn := map[string]int{}
	for _, e := range written {
		changesIn[topOf(e)]++
	}
	files, bytes := int64(strings.Count(layers.ChangedFiles, "/")+1), int64(len(deleted))
	if len(deleted) > 0 {
		files++
	}
	for _, e := range slices.SortedStableFunc(slices.Values(written), func(a, b bundle.Entry) int {
		return cmp.Or(cmp.Compare(changesIn[topOf(a)], changesIn[topOf(b)]), cmp.Compare(a.Size, b.Size))
	}) {
		withDirs := int64(strings.Count(e.Name, "/") + 1) // at most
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
