package gitexport

import (
	"context"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/bytesize"
)

// Only packing shows whether the files of refs exceed maxRefFilesBytes, and that takes long. So an export
// remembers the result, until one of the refs whose files were packed is removed or rewritten.

// oversizedRefs are refs whose files have made too large a pack.
type oversizedRefs struct {
	Objects  map[string]string `json:"objects"`  // by the names of listTips
	Narrowed addedFiles        `json:"narrowed"` // the most files that may fit
}

// listTips returns the objects of the refs by their names, and other objects of FETCH_HEAD by their ids.
func (x *export) listTips() map[string]string {
	tips := map[string]string{}
	isNamed := map[string]bool{}
	for _, r := range x.refs.all {
		tips[r.name] = r.object
		isNamed[r.object] = true
	}
	for _, f := range x.refs.fetched {
		if !isNamed[f.object] {
			tips[f.object] = f.object
		}
	}
	return tips
}

// rememberOversizedRefs narrows the scope after the files that refs add to h have made too large a pack.
func (x *export) rememberOversizedRefs(h *history) {
	// Leave out the refs that have added no file. A CI system replaces the job's own ref in every job.
	addsNothing := makeIDSet(h.snapshots)
	if x.addedFiles == filesOfHistories {
		addsNothing = makeIDSet(h.commits)
	}
	if x.memory.Oversized == nil {
		x.memory.Oversized = &oversizedRefs{Objects: map[string]string{}}
	}
	for name, object := range x.listTips() {
		if !addsNothing[object] {
			x.memory.Oversized.Objects[name] = object
		}
	}
	x.scope = x.scope.narrowScope(x.addedFiles)
	x.memory.Oversized.Narrowed = x.scope.addedFiles
}

// recallOversizedRefs narrows the scope as the last export has, if each of those refs has at most advanced.
func (x *export) recallOversizedRefs(ctx context.Context) {
	oversized := x.memory.Oversized
	if oversized == nil {
		return
	}
	tips := x.listTips()
	for name, object := range oversized.Objects {
		if tips[name] == object {
			continue
		}
		if tips[name] == "" || strings.HasPrefix(name, "refs/tags/") || !x.isAncestor(ctx, object, tips[name]) {
			x.memory.Oversized = nil
			return
		}
		oversized.Objects[name] = tips[name]
	}
	x.scope.addedFiles = max(x.scope.addedFiles, oversized.Narrowed)
}

// isAncestor reports whether a commit is in the history of another. Unlike git merge-base, it fetches nothing.
func (x *export) isAncestor(ctx context.Context, older, newer string) bool {
	out, err := x.runGit(ctx, nil, "rev-list", "--missing=allow-any", "--max-count=1", older, "^"+newer, "--")
	return err == nil && out == ""
}

// describeOversizedRefs says which files the job lacks because they are too large, or returns "".
func (x *export) describeOversizedRefs() string {
	if x.memory.Oversized == nil {
		return ""
	}
	files := "files"
	if x.addedFiles == filesOfTips {
		files = "older files"
	}
	return fmt.Sprintf("the job lacks the %s of other branches and tags, which take over %v when packed; --git-history all sends them",
		files, bytesize.Size(maxRefFilesBytes))
}
