package gitexport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// A job gets the real commits of its refs, not a shallow history, because git treats the first
// commit of a shallow history as having added all files. Unless the history is small, only a few
// commits come with their files. When git needs a missing object, it asks missingRemote, which
// fails with an explanation.

// These limit how much of a long history is sent.
var (
	maxCommits = 100_000
	// maxCommitsWithNames is how many commits are sent with their trees, which git log -- PATH
	// needs.
	maxCommitsWithNames = 1000
	// maxCommitsWithFiles is the longest history whose old files may be sent. The size of a longer
	// one is not even measured.
	maxCommitsWithFiles = 5000
)

// maxOlderBytes limits the old file versions in a history. If they take more space in git, the job
// gets none of them.
const maxOlderBytes = 8 << 20

// history is the part of a repository that a job gets.
type history struct {
	commits   []string
	shallow   []string // commits whose parents are left out
	snapshots []string // commits whose files are sent too
	// pinned is the commit that the outer repository records for this submodule. It is empty if
	// that commit is missing locally or is HEAD.
	pinned string
	tags   []tag
	// shallowRoots are the commits whose parents the user's own repository lacks.
	shallowRoots []string
	added        additions
}

// listTagObjects returns the ids of the annotated tags.
func (h *history) listTagObjects() (ids []string) {
	for _, t := range h.tags {
		if t.object != t.commit {
			ids = append(ids, t.object)
		}
	}
	return ids
}

// selectHistory chooses the commits and tags to export.
func (x *export) selectHistory(ctx context.Context) (*history, error) {
	h := &history{pinned: x.findPinned(ctx), shallowRoots: x.memory.Roots}
	head := x.refs.head
	tips := append(slices.Collect(maps.Values(x.refs.branches)), head, h.pinned)
	slices.Sort(tips)
	tips = slices.DeleteFunc(slices.Compact(tips), func(commit string) bool { return commit == "" })
	bases, err := x.findBases(ctx, tips)
	if err == nil && len(tips) > 0 {
		err = x.selectCommits(ctx, h, tips, bases)
	}
	if err == nil {
		err = x.selectAdditions(ctx, h, tips, bases)
	}
	return h, err
}

// selectCommits adds the commits that tips reach, and their tags.
func (x *export) selectCommits(ctx context.Context, h *history, tips, bases []string) error {
	parents, err := x.listCommits(ctx, tips, bases)
	if err != nil {
		return err
	}
	h.snapshots = slices.Concat(tips, parents[x.refs.head], x.listForks(ctx, tips))
	isSent := map[string]bool{}
	isShallow := map[string]bool{}
	for commit, itsParents := range parents {
		isSent[commit] = true
		for _, parent := range itsParents {
			if _, isListed := parents[parent]; !isListed {
				isSent[parent] = true
				isShallow[parent] = true
			}
		}
	}
	for _, commit := range h.shallowRoots {
		if isSent[commit] {
			isShallow[commit] = true
		}
	}
	h.commits = slices.Sorted(maps.Keys(isSent))
	h.shallow = slices.Sorted(maps.Keys(isShallow))
	h.tags, err = x.peelTags(ctx)
	h.tags = slices.DeleteFunc(h.tags, func(t tag) bool { return !isSent[t.commit] })
	return err
}

// listForks returns the commits where HEAD has left each of tips.
func (x *export) listForks(ctx context.Context, tips []string) (forks []string) {
	for _, other := range x.listOtherTips(tips) {
		out, _ := x.runGit(ctx, nil, "merge-base", "--all", x.refs.head, other) // fails if there is no common ancestor
		forks = append(forks, strings.Fields(out)...)
	}
	return forks
}

// limitCommits returns the option that limits git rev-list to count commits, unless the scope has no limits.
func (x *export) limitCommits(count int) string {
	if x.hasAllFiles {
		count = -1
	}
	return fmt.Sprint("--max-count=", count)
}

// findPinned returns the commit that the outer repository records for this submodule, or "" if that
// commit is HEAD or is missing locally. In a partial clone, it fetches nothing.
func (x *export) findPinned(ctx context.Context) string {
	if x.pinned == "" || x.pinned == x.refs.head {
		return ""
	}
	// The command fails if the user's repository lacks the commit.
	out, _ := x.runGit(ctx, nil, "rev-list", "--no-walk", "--missing=allow-any", x.pinned, "--")
	return strings.TrimSpace(out)
}

// listOtherTips returns the tips other than HEAD. It returns none if HEAD has no commit yet.
func (x *export) listOtherTips(tips []string) []string {
	return slices.DeleteFunc(slices.Clone(tips), func(tip string) bool { return tip == x.refs.head || x.refs.head == "" })
}

// listCommits maps each commit that is reachable from tips to its parents. It cuts a longer history
// to about maxCommits, but keeps the commits where HEAD has left bases.
func (x *export) listCommits(ctx context.Context, tips, bases []string) (map[string][]string, error) {
	out, err := x.runGit(ctx, tips, "rev-list", "--parents", x.limitCommits(maxCommits+1), "--stdin")
	if lines := strings.Split(strings.TrimSpace(out), "\n"); err == nil && len(lines) > maxCommits && !x.hasAllFiles {
		oldest, _, _ := strings.Cut(lines[maxCommits], " ")
		out, err = x.runGit(ctx, slices.Concat(tips, x.findCut(ctx, slices.Concat(tips, bases), oldest)), "rev-list", "--parents", "--stdin")
	}
	return parseParents(out), err
}

// parseParents reads the output of git rev-list --parents.
func parseParents(out string) map[string][]string {
	parents := map[string][]string{}
	for line := range strings.Lines(out) {
		commits := strings.Fields(line)
		parents[commits[0]] = commits[1:]
	}
	return parents
}

// findCut returns the arguments that make git rev-list leave out the oldest part of a long history.
// The remaining part includes the commit oldest, the commits that git describe needs to count from
// the nearest tag, and those that git merge-base needs to find where HEAD forked from the other
// tips.
func (x *export) findCut(ctx context.Context, tips []string, oldest string) []string {
	head := x.refs.head
	// ends holds the commits at which git's history walks end. The export must keep their common
	// ancestor, so that git sees how they are related.
	ends := append(slices.Clone(tips), oldest)
	for _, other := range x.listOtherTips(tips) {
		ends = append(ends, x.listBoundary(ctx, head+"..."+other)...)
	}
	for _, described := range x.findNearestTags(ctx) {
		ends = append(append(ends, described), x.listBoundary(ctx, described+".."+head)...)
	}
	slices.Sort(ends)
	base, err := x.runGit(ctx, nil, append([]string{"merge-base", "--octopus"}, slices.Compact(ends)...)...)
	if err != nil { // the commits have no common ancestor
		return nil
	}
	// Exclude only the parents of base, because base itself may be sent with its files.
	return []string{"^" + strings.TrimSpace(base) + "^@"}
}

// peelTags returns all tags, each with the commit that it points to, following tags of tags.
func (x *export) peelTags(ctx context.Context) ([]tag, error) {
	tags := slices.Clone(x.refs.tags)
	for i, t := range tags {
		if !t.isOfTag {
			continue
		}
		commit, err := x.runGit(ctx, nil, "rev-parse", t.object+"^{}")
		if err != nil {
			return nil, err
		}
		tags[i].commit = strings.TrimSpace(commit)
	}
	return tags, nil
}

// listBoundary returns the boundary commits of a revision range, as git rev-list --boundary lists
// them.
func (x *export) listBoundary(ctx context.Context, commits string) (boundary []string) {
	// Ignore the error: the next git rev-list reports a damaged history.
	out, _ := x.runGit(ctx, nil, "rev-list", "--boundary", commits, "--")
	for line := range strings.FieldsSeq(out) {
		if commit, isBoundary := strings.CutPrefix(line, "-"); isBoundary {
			boundary = append(boundary, commit)
		}
	}
	return boundary
}

// findNearestTags returns the commits of the tags that git describe chooses for HEAD, with any of
// its common options.
func (x *export) findNearestTags(ctx context.Context) (commits []string) {
	if x.refs.head == "" || len(x.refs.tags) == 0 {
		return nil
	}
	forms := [][]string{nil, {"--tags"}, {"--tags", "--match=*[0-9]*"}, {"--tags", "--match=v[0-9]*"}, {"--match=v[0-9]*"}}
	names := make([]string, len(forms))
	var asks sync.WaitGroup
	for i, form := range forms {
		asks.Go(func() {
			// Ignore the error: git describe fails if no tag matches.
			names[i], _ = x.runGit(ctx, nil, slices.Concat([]string{"describe", "--abbrev=0"}, form, []string{x.refs.head})...)
		})
	}
	asks.Wait()
	for _, t := range x.refs.tags {
		if slices.Contains(names, strings.TrimPrefix(t.name, "refs/tags/")+"\n") && !slices.Contains(commits, t.commit) {
			commits = append(commits, t.commit)
		}
	}
	return commits
}
