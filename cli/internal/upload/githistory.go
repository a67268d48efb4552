package upload

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// A job gets the real commits of its refs, since git would take the end of a shallow history for the commit that has
// added all files. Unless the history is small, only a few of them come with their files. What git then misses, it
// asks of missingRemote, and fails.

// These limit how much of a long history is sent.
var (
	maxCommits          = 100_000
	maxCommitsWithNames = 1000 // of their files, for git log -- PATH
	maxCommitsWithFiles = 5000 // a longer history is not even measured
)

// maxOlderBytes is the most that the older files of a history may take in git, if the job is to get them.
const maxOlderBytes = 8 << 20

// history is the part of a repository that a job gets.
type history struct {
	commits   []string
	shallow   []string // those whose parents are left out
	snapshots []string // those whose files it gets too
	pinned    string   // the commit that the outer repository wants, if that is here, and not HEAD
	tags      []tag
}

// selectHistory chooses the commits and tags. alreadyShallow are the commits whose parents the user lacks.
func (x *export) selectHistory(ctx context.Context, alreadyShallow []string) (*history, error) {
	h, head := &history{pinned: x.findPinned(ctx)}, x.refs.head
	tips := append(slices.Collect(maps.Values(x.refs.branches)), head, h.pinned)
	slices.Sort(tips)
	tips = slices.DeleteFunc(slices.Compact(tips), func(commit string) bool { return commit == "" })
	if len(tips) == 0 {
		return h, nil
	}
	parents, err := x.listCommits(ctx, tips)
	if err != nil {
		return nil, err
	}
	h.snapshots = slices.Concat(tips, parents[head])
	for _, other := range x.listOtherTips(tips) {
		forks, _ := x.runGit(ctx, nil, "merge-base", "--all", head, other) // it fails if there is none
		h.snapshots = append(h.snapshots, strings.Fields(forks)...)
	}
	isSent, isShallow := map[string]bool{}, map[string]bool{}
	for commit, itsParents := range parents {
		isSent[commit] = true
		for _, parent := range itsParents {
			if _, isListed := parents[parent]; !isListed {
				isSent[parent] = true
				isShallow[parent] = true
			}
		}
	}
	for _, commit := range alreadyShallow {
		if isSent[commit] {
			isShallow[commit] = true
		}
	}
	h.commits, h.shallow = slices.Collect(maps.Keys(isSent)), slices.Sorted(maps.Keys(isShallow))
	h.tags, err = x.peelTags(ctx)
	h.tags = slices.DeleteFunc(h.tags, func(t tag) bool { return !isSent[t.commit] })
	return h, err
}

// findPinned returns history.pinned. In a partial clone, it fetches nothing.
func (x *export) findPinned(ctx context.Context) string {
	if x.pinned == "" || x.pinned == x.refs.head {
		return ""
	}
	out, _ := x.runGit(ctx, nil, "rev-list", "--no-walk", "--missing=allow-any", x.pinned, "--") // it fails if the user lacks it
	return strings.TrimSpace(out)
}

// listOtherTips returns the tips that can be compared with HEAD.
func (x *export) listOtherTips(tips []string) []string {
	return slices.DeleteFunc(slices.Clone(tips), func(tip string) bool { return tip == x.refs.head || x.refs.head == "" })
}

// listCommits returns the parents of the commits that lead to some tips: of all, or of about maxCommits.
func (x *export) listCommits(ctx context.Context, tips []string) (map[string][]string, error) {
	out, err := x.runGit(ctx, tips, "rev-list", "--parents", fmt.Sprint("--max-count=", maxCommits+1), "--stdin")
	if lines := strings.Split(strings.TrimSpace(out), "\n"); err == nil && len(lines) > maxCommits {
		oldest, _, _ := strings.Cut(lines[maxCommits], " ")
		out, err = x.runGit(ctx, slices.Concat(tips, x.findCut(ctx, tips, oldest)), "rev-list", "--parents", "--stdin")
	}
	parents := map[string][]string{}
	for line := range strings.Lines(out) {
		commits := strings.Fields(line)
		parents[commits[0]] = commits[1:]
	}
	return parents, err
}

// findCut returns the arguments with which git rev-list leaves out the beginning of a long history. It keeps the
// commit oldest, and those that git needs to count from the nearest tag, and to find where HEAD has left the other tips.
func (x *export) findCut(ctx context.Context, tips []string, oldest string) []string {
	head := x.refs.head
	ends := append(slices.Clone(tips), oldest) // where the walks of git end: it must see how they are related
	for _, other := range x.listOtherTips(tips) {
		ends = append(ends, x.listBoundary(ctx, head+"..."+other)...)
	}
	for _, described := range x.findNearestTags(ctx) {
		ends = append(append(ends, described), x.listBoundary(ctx, described+".."+head)...)
	}
	slices.Sort(ends)
	base, err := x.runGit(ctx, nil, append([]string{"merge-base", "--octopus"}, slices.Compact(ends)...)...)
	if err != nil { // they have no common ancestor
		return nil
	}
	return []string{"^" + strings.TrimSpace(base) + "^@"} // its parents, since it may be sent with its files
}

// peelTags returns all tags, each with the commit that it finally leads to.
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

// listBoundary returns the commits at which a range ends.
func (x *export) listBoundary(ctx context.Context, commits string) (boundary []string) {
	out, _ := x.runGit(ctx, nil, "rev-list", "--boundary", commits, "--") // the walk that follows reports a damaged history
	for line := range strings.FieldsSeq(out) {
		if commit, isBoundary := strings.CutPrefix(line, "-"); isBoundary {
			boundary = append(boundary, commit)
		}
	}
	return boundary
}

// findNearestTags returns the commits by whose tags the usual forms of git describe name HEAD.
func (x *export) findNearestTags(ctx context.Context) (commits []string) {
	if x.refs.head == "" || len(x.refs.tags) == 0 {
		return nil
	}
	forms := [][]string{nil, {"--tags"}, {"--tags", "--match=*[0-9]*"}, {"--tags", "--match=v[0-9]*"}, {"--match=v[0-9]*"}}
	names := make([]string, len(forms))
	var asks sync.WaitGroup
	for i, form := range forms {
		asks.Go(func() {
			names[i], _ = x.runGit(ctx, nil, slices.Concat([]string{"describe", "--abbrev=0"}, form, []string{x.refs.head})...) // it fails if no tag fits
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
