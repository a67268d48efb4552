package gitexport

import (
	"context"
	"slices"
	"strings"
)

// listUnpushed runs git rev-list for those of commits and their ancestors that do not count as pushed.
func (x *export) listUnpushed(ctx context.Context, commits, shallowRoots []string, options ...string) (string, error) {
	revisions := slices.Clone(commits)
	for _, commit := range slices.Concat(shallowRoots, x.listFetchedTips(ctx)) {
		revisions = append(revisions, "^"+commit)
	}
	// FETCH_HEAD may name a commit that git has pruned since. A partial clone must not fetch it again.
	args := []string{"--ignore-missing", "--missing=allow-any", "--stdin", "--not", "--remotes"}
	return x.runGit(ctx, revisions, slices.Concat([]string{"rev-list"}, options, args)...)
}

// findPushedTips returns the fetched objects, and the objects of those refs whose commits count as pushed.
func (x *export) findPushedTips(ctx context.Context, shallowRoots []string) (map[string]bool, error) {
	isPushed := makeIDSet(x.listFetchedTips(ctx))
	if len(x.refs.all) == 0 {
		return isPushed, nil
	}
	var objects, questions []string
	for _, r := range x.refs.all {
		objects = append(objects, r.object)
		questions = append(questions, r.object+"^{} "+r.object)
	}
	unpushed, err := x.listUnpushed(ctx, objects, shallowRoots)
	if err != nil {
		return nil, err
	}
	isUnpushed := makeIDSet(strings.Fields(unpushed))
	peeled, err := x.runGit(ctx, questions, "cat-file", "--buffer", "--batch-check=%(objecttype) %(objectname) %(rest)")
	for line := range strings.Lines(peeled) {
		if fields := strings.Fields(line); fields[0] == "commit" && !isUnpushed[fields[1]] {
			isPushed[fields[2]] = true
		}
	}
	return isPushed, err
}

// dropUnpushedRefs applies Scope.OnlyPushed.
func (x *export) dropUnpushedRefs(ctx context.Context, shallowRoots []string) error {
	isPushed, err := x.findPushedTips(ctx, shallowRoots)
	x.refs.all = slices.DeleteFunc(x.refs.all, func(r ref) bool { return !isPushed[r.object] })
	x.refs.dropFetched(func(object string) bool { return !isPushed[object] })
	return err
}
