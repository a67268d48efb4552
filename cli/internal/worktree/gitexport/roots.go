package gitexport

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A shallow clone keeps a root for each fetch, and git does not say which fetch has made it. A root that
// no ref reaches may be a base that the build has fetched by its hash, or a commit of a removed branch.
// So an export remembers where each ref has been, and drops the roots that only removed refs have reached.

// rootMemory is what an export remembers of one shallow clone.
type rootMemory struct {
	ChangedAt   int64               `json:"changed_at"`   // see readCloneTimes; 0 if release 0.10.0 has written the memory
	EarlierTips map[string][]string `json:"earlier_tips"` // what each ref has pointed to before
	// DroppedRoots are still in .git/shallow, but only removed refs have reached them.
	DroppedRoots []string `json:"dropped_roots"`
	// UnnamedRoots have arrived without a ref, so no removal drops them.
	UnnamedRoots []string `json:"unnamed_roots"`
	// UntracedRoots have arrived before EarlierTips began, so any removed ref may have reached them.
	UntracedRoots []string `json:"untraced_roots"`
}

// recallRoots sets x.memory.rootMemory. It needs the other fields of x.memory.
func (x *export) recallRoots(ctx context.Context, last refMemory) error {
	m := &x.memory
	oldest, newest := readCloneTimes(filepath.Dir(x.refs.shallowFile))
	m.ChangedAt = newest
	if !x.scope.RefFiles || len(m.Roots) == 0 {
		return nil
	}
	if seenAt := cmp.Or(last.ChangedAt, last.FetchedAt); seenAt != 0 && oldest > seenAt {
		last = refMemory{Origins: m.Origins} // a new clone has only the roots that it has asked for
	} else if last.ChangedAt == 0 {
		last.UntracedRoots = last.Roots
	}
	removedTips := x.traceRefs(ctx, last)
	tips := slices.Concat(slices.Concat(slices.Collect(maps.Values(m.EarlierTips))...), slices.Collect(maps.Values(m.Refs)))
	reached, reachedErr := x.listRoots(ctx, tips)
	dropped, droppedErr := x.listRoots(ctx, removedTips)
	if reachedErr != nil || droppedErr != nil { // git may have pruned a part of an earlier tip's history
		m.EarlierTips = nil
		last.UntracedRoots = last.Roots
	}
	if m.Origins != last.Origins {
		dropped = last.Roots
		last.UnnamedRoots = nil
	}
	if m.hasRemovedRef {
		dropped = append(dropped, last.UntracedRoots...)
	}
	selectRoots := func(wanted []string, unwanted ...[]string) []string {
		isWanted := makeIDSet(wanted)
		roots := slices.DeleteFunc(slices.Clone(m.Roots), func(root string) bool { return !isWanted[root] })
		return subtractIDs(roots, slices.Concat(unwanted...))
	}
	m.DroppedRoots = selectRoots(slices.Concat(last.DroppedRoots, dropped), reached, last.UnnamedRoots)
	m.UntracedRoots = selectRoots(last.UntracedRoots, reached, m.DroppedRoots)
	m.UnnamedRoots = selectRoots(last.UnnamedRoots)
	if reachedErr == nil {
		m.UnnamedRoots = append(m.UnnamedRoots, selectRoots(m.Roots, last.Roots, reached, m.DroppedRoots)...)
	}
	return ctx.Err()
}

// readCloneTimes returns the oldest and the newest modification time in the top of a .git. Some of its
// entries never change, so a clone is new if even the oldest is newer than all that an export has seen.
func readCloneTimes(gitDir string) (oldest, newest int64) {
	entries, _ := os.ReadDir(gitDir) // after an error, the clone does not count as new
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			at := info.ModTime().UnixNano()
			oldest, newest = min(cmp.Or(oldest, at), at), max(newest, at)
		}
	}
	return oldest, newest
}

// traceRefs sets x.memory.EarlierTips, and returns all that the removed refs have pointed to.
func (x *export) traceRefs(ctx context.Context, last refMemory) (removedTips []string) {
	m := &x.memory
	m.EarlierTips = map[string][]string{}
	if last.Origins != m.Origins && len(last.Refs) > 0 {
		return nil // the earlier tips are those of another repository
	}
	for name, object := range last.Refs {
		if m.Refs[name] == "" {
			removedTips = append(append(removedTips, object), last.EarlierTips[name]...)
		}
	}
	reflogs := x.readReflogs(ctx) // a ref may move several times between two exports
	for name, object := range m.Refs {
		moves := reflogs[name]
		if i := slices.Index(moves, last.Refs[name]); i >= 0 && last.ChangedAt != 0 {
			moves = moves[:i]
		}
		tips := subtractIDs(slices.Concat(last.EarlierTips[name], moves, []string{last.Refs[name]}), []string{object, ""})
		if len(tips) > 0 {
			slices.Sort(tips)
			m.EarlierTips[name] = slices.Compact(tips)
		}
	}
	return removedTips
}

// readReflogs returns the commits in each ref's reflog, the newest first.
func (x *export) readReflogs(ctx context.Context) map[string][]string {
	// Ignore the error: a reflog only adds to what the exports have seen.
	out, _ := x.runGit(ctx, nil, "log", "--walk-reflogs", "--no-show-signature", "--format=%H %gD", "--glob=refs/*")
	reflogs := map[string][]string{}
	for line := range strings.Lines(out) {
		commit, selector, _ := strings.Cut(line, " ")
		name, _, _ := strings.Cut(selector, "@{")
		reflogs[name] = append(reflogs[name], commit)
	}
	return reflogs
}

// listRoots returns the commits without parents that tips reach. It skips missing tips, and fetches none.
func (x *export) listRoots(ctx context.Context, tips []string) ([]string, error) {
	if len(tips) == 0 {
		return nil, nil
	}
	out, err := x.runGit(ctx, tips, "rev-list", "--max-parents=0", "--ignore-missing", "--missing=allow-any", "--stdin")
	return strings.Fields(out), err
}
