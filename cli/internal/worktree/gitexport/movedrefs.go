package gitexport

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A git fetch often moves only other people's branches. In a large repository these add commits and names, but no
// files. So an export can follow them without planning its whole history again.

// splitRefs returns the branches, which followRefs can move, and the other refs.
func (r *refs) splitRefs() (branches, others []ref) {
	for _, each := range r.all {
		switch {
		case each.target != "":
			others = append(others, ref{name: each.name, target: each.target})
		case each.branchName() != "":
			branches = append(branches, each)
		default:
			others = append(others, each)
		}
	}
	return branches, others
}

// canFollowRefs reports whether followRefs would give the job all that a new plan gives it.
func (x *export) canFollowRefs(last exportNote) bool {
	_, err := os.Stat(filepath.Join(x.to, "shallow")) // with that file, the export lacks some ancestors of its refs
	return err != nil && last.LacksOwnFiles && !x.scope.RefFiles && x.refs.head != "" && !x.hasTooManyPacks()
}

// exportedTips are the objects that an export's refs point to. The export has their histories.
type exportedTips struct {
	all      []string
	branches []string // those whose names the export has too
}

// followRefs updates an export in which only the other branches and FETCH_HEAD have changed. It reports
// whether it has done so: too many new commits need a new plan.
func (x *export) followRefs(ctx context.Context) (isDone bool, err error) {
	exported, keptRefs, err := x.readExportedRefs()
	if err != nil {
		return false, err
	}
	branches, _ := x.refs.splitRefs()
	commits, err := x.listNewCommits(ctx, branches, exported)
	if err != nil || len(commits) >= maxCommits {
		return false, err
	}
	names, err := x.listNewNames(ctx, branches, exported)
	if err != nil {
		return false, err
	}
	files := exportFiles{"packed-refs": keptRefs}
	x.addOtherRefs(files, branches, nil)

	if err := removeIfThere(x.noteFile); err != nil {
		return false, err
	}
	// The export may have a few of these already. Finding that out would take longer than all the rest.
	if err := x.copyObjects(ctx, slices.Concat(commits, names)); err != nil {
		return false, err
	}
	if err := writeIfChanged(filepath.Join(x.to, "packed-refs"), files["packed-refs"]); err != nil {
		return false, err
	}
	if fetchHead := filepath.Join(x.to, "FETCH_HEAD"); files["FETCH_HEAD"] == nil {
		err = removeIfThere(fetchHead)
	} else {
		err = writeIfChanged(fetchHead, files["FETCH_HEAD"])
	}
	return err == nil, err
}

// readExportedRefs returns the export's tips, and those lines of its packed-refs that are not of other branches.
func (x *export) readExportedRefs() (tips exportedTips, keptRefs []byte, _ error) {
	packed, err := os.ReadFile(filepath.Join(x.to, "packed-refs"))
	tips.branches = append(slices.Collect(maps.Values(x.refs.branches)), x.refs.head)
	for line := range strings.Lines(string(packed)) {
		object, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if isBranch := (ref{name: name}).branchName() != ""; isBranch && x.refs.branches[name] == "" {
			tips.branches = append(tips.branches, object)
		} else {
			tips.all = append(tips.all, object)
			keptRefs = append(keptRefs, line...)
		}
	}
	fetched, _ := os.ReadFile(filepath.Join(x.to, "FETCH_HEAD")) // missing until the first fetch
	for line := range strings.Lines(string(fetched)) {
		object, _, _ := strings.Cut(line, "\t")
		tips.all = append(tips.all, object)
	}
	tips.all = append(tips.all, tips.branches...)
	return tips, keptRefs, err
}

// listNewCommits returns up to maxCommits commits that branches and FETCH_HEAD add, and the fetched tags.
func (x *export) listNewCommits(ctx context.Context, branches []ref, exported exportedTips) ([]string, error) {
	tips := listRefObjects(branches)
	for _, f := range x.refs.fetched {
		tips = append(tips, f.object)
	}
	out, err := x.listRange(ctx, tips, exported.all, "--objects", "--no-object-names", "--filter=tree:0", fmt.Sprint("--max-count=", maxCommits))
	return strings.Fields(out), err
}

// listNewNames returns the trees of the branches that have moved, without those of HEAD and of their former tips.
func (x *export) listNewNames(ctx context.Context, branches []ref, exported exportedTips) ([]string, error) {
	moved := subtractIDs(listRefObjects(branches), exported.branches)
	if len(moved) == 0 || x.scope.addedFiles == noAddedFiles {
		return nil, nil
	}
	names, err := x.listObjects(ctx, moved, "--no-walk", "--filter=blob:none")
	if err != nil {
		return nil, err
	}
	former := subtractIDs(slices.Clone(exported.branches), listRefObjects(branches))
	known, err := x.listObjects(ctx, append(former, x.refs.head), "--no-walk", "--filter=blob:none")
	return slices.DeleteFunc(subtractIDs(names, known), isMissingObject), err
}

func listRefObjects(refs []ref) (objects []string) {
	for _, r := range refs {
		objects = append(objects, r.object)
	}
	return objects
}
