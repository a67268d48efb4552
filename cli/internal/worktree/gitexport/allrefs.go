package gitexport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// This file adds the refs other than HEAD and the default branch. The additions never count towards the limits of
// HEAD's history, so that a stale branch takes nothing away from HEAD.

// maxFetchedBases is how many commits a fetch may have named, so that each counts as a base.
const maxFetchedBases = 8

type ref struct {
	name, object string
	target       string // the ref that a symbolic ref points to
	// For an annotated tag, these describe the object that it points to.
	taggedObject, taggedType string
}

// additions is the part of a history that only the other refs reach.
type additions struct {
	tips     []string // the bases, and what the refs and FETCH_HEAD point to; the repository may lack some
	objects  []string // those of the tips and shallow roots that the usual history lacks
	commits  []string
	branches []string // commits whose trees are sent
	notes    []string // commits of git notes, whose files are sent
}

// dropStash returns the listed refs, without the stash and the symbolic refs that point to it.
func dropStash(listed []listedRef) (all []ref) {
	for _, each := range listed {
		if each.name != "refs/stash" && each.target != "refs/stash" {
			all = append(all, each.ref)
		}
	}
	return all
}

// branchName returns the name of a local or remote-tracking branch, without its remote. It returns "" for other refs.
func (r ref) branchName() string {
	if name, ok := strings.CutPrefix(r.name, "refs/heads/"); ok {
		return name
	}
	if remoteAndName, ok := strings.CutPrefix(r.name, "refs/remotes/"); ok {
		_, name, _ := strings.Cut(remoteAndName, "/")
		return name
	}
	return ""
}

// isNamed reports whether a name such as main, origin/main, v1.0 or refs/tags/v1.0 may mean the ref.
func (r ref) isNamed(name string) bool {
	return r.branchName() == name || slices.Contains([]string{name, "refs/remotes/" + name, "refs/tags/" + name}, r.name)
}

// hasBranch reports whether the job gets the branch with this full name.
func (r *refs) hasBranch(name string) bool {
	return r.branches[name] != "" || slices.ContainsFunc(r.all, func(other ref) bool { return other.name == name })
}

var fullHash = lazyregexp.New(`^([0-9a-f]{40}|[0-9a-f]{64})$`)

// findBases returns the commits other than tips with which a build may compare HEAD.
func (x *export) findBases(ctx context.Context, tips []string) ([]string, error) {
	if !x.scope.RefFiles {
		return nil, nil
	}
	bases := subtractIDs(keepIfFew(x.listFetchedTips(ctx)), x.memory.DroppedFetches)
	for _, base := range x.scope.Bases {
		if fullHash.MatchString(base) {
			bases = append(bases, base)
		}
		for _, r := range x.refs.all {
			if r.isNamed(base) {
				bases = append(bases, r.object)
			}
		}
	}
	return x.resolveCommits(ctx, subtractIDs(bases, tips))
}

func keepIfFew(ids []string) []string {
	if len(ids) > maxFetchedBases {
		return nil
	}
	return ids
}

// resolveCommits returns the commits that objects are or point to. It skips missing objects, and fetches none.
func (x *export) resolveCommits(ctx context.Context, objects []string) ([]string, error) {
	if len(objects) == 0 {
		return nil, nil
	}
	out, err := x.runGit(ctx, objects, "rev-list", "--no-walk", "--ignore-missing", "--missing=allow-any", "--stdin")
	return strings.Fields(out), err
}

// selectAdditions adds all other refs to the history of tips.
func (x *export) selectAdditions(ctx context.Context, h *history, tips, bases []string) error {
	// A shallow root without a ref is a commit that an earlier fetch has named by its hash.
	var otherRoots []string
	if x.scope.RefFiles {
		otherRoots = subtractIDs(slices.Clone(h.shallowRoots), slices.Concat(h.commits, x.memory.DroppedRoots))
	}
	h.added.tips = slices.Clone(bases)
	for _, r := range x.refs.all {
		h.added.tips = append(h.added.tips, r.object)
	}
	for _, f := range x.refs.fetched {
		h.added.tips = append(h.added.tips, f.object)
	}
	h.added.objects = subtractIDs(slices.Concat(h.added.tips, otherRoots), slices.Concat(h.commits, h.listTagObjects()))
	if err := x.addOtherCommits(ctx, h, tips); err != nil || x.scope.addedFiles == noAddedFiles {
		return err
	}
	for _, r := range x.refs.all {
		if r.branchName() != "" && !slices.Contains(tips, r.object) {
			h.added.branches = append(h.added.branches, r.object)
		} else if strings.HasPrefix(r.name, "refs/notes/") { // git log reads their files
			h.added.notes = append(h.added.notes, r.object)
		}
	}
	roots, err := x.resolveCommits(ctx, subtractIDs(keepIfFew(otherRoots), bases))
	h.snapshots = slices.Concat(h.snapshots, roots, bases, x.listForks(ctx, bases))
	return err
}

// addOtherCommits adds the commits that h.added.objects reach, up to maxCommits.
func (x *export) addOtherCommits(ctx context.Context, h *history, tips []string) error {
	others, err := x.resolveCommits(ctx, h.added.objects)
	if err != nil || len(others) == 0 {
		return err
	}
	revisions := slices.Clone(others)
	for _, tip := range tips {
		revisions = append(revisions, "^"+tip)
	}
	out, err := x.runGit(ctx, revisions, "rev-list", "--parents", x.limitCommits(maxCommits), "--stdin")
	if err != nil {
		return err
	}
	parents := parseParents(out)
	listed := slices.Collect(maps.Keys(parents))
	named := slices.Concat(others, slices.Concat(slices.Collect(maps.Values(parents))...))
	cutOff := subtractIDs(named, slices.Concat(listed, h.commits))
	h.added.commits = slices.Concat(listed, cutOff)
	slices.Sort(h.added.commits)
	h.shallow = append(h.shallow, cutOff...)
	for _, root := range h.shallowRoots {
		if _, ok := parents[root]; ok {
			h.shallow = append(h.shallow, root)
		}
	}
	slices.Sort(h.shallow)
	h.shallow = slices.Compact(h.shallow)
	return nil
}

// addOtherRefs adds FETCH_HEAD, and those of refs that addRefs has left out. addRefs has added tags.
func (x *export) addOtherRefs(files exportFiles, refs []ref, tags []tag) {
	hasTag := map[string]bool{}
	for _, t := range tags {
		hasTag[t.name] = true
	}
	for _, r := range refs {
		switch {
		case r.target != "":
			files[r.name] = []byte("ref: " + r.target + "\n")
		case x.refs.branches[r.name] == "" && !hasTag[r.name]:
			files["packed-refs"] = fmt.Appendf(files["packed-refs"], "%s %s\n", r.object, r.name)
		}
	}
	for _, f := range x.refs.fetched {
		files["FETCH_HEAD"] = fmt.Appendf(files["FETCH_HEAD"], "%s\t%s\t%sremote\n", f.object, f.mergeNote, f.what)
	}
}
