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
	return err != nil && last.LacksOwnFiles && !x.scope.RefFiles && !x.hasTooManyPacks()
}

// followRefs updates an export in which only the other branches and FETCH_HEAD have changed. It reports
// whether it has done so: too many new commits need a new plan.
func (x *export) followRefs(ctx context.Context) (isDone bool, err error) {
	packed, err := os.ReadFile(filepath.Join(x.to, "packed-refs"))
	if err != nil {
		return false, err
	}
	files := exportFiles{}
	exported := append(slices.Collect(maps.Values(x.refs.branches)), x.refs.head)
	for line := range strings.Lines(string(packed)) {
		object, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		exported = append(exported, object)
		if isOtherBranch := (ref{name: name}).branchName() != "" && x.refs.branches[name] == ""; !isOtherBranch {
			files["packed-refs"] = append(files["packed-refs"], line...)
		}
	}
	branches, _ := x.refs.splitRefs()
	x.addOtherRefs(files, branches, nil)
	ids, err := x.listNewObjects(ctx, branches, exported)
	if err != nil || len(ids) >= maxCommits {
		return false, err
	}

	if err := removeIfThere(x.noteFile); err != nil {
		return false, err
	}
	if len(ids) > 0 {
		if err := x.addObjects(ctx, ids); err != nil {
			return false, err
		}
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

// listNewObjects returns what branches and FETCH_HEAD add to an export that has the histories of some tips. It lists
// at most maxCommits commits.
func (x *export) listNewObjects(ctx context.Context, branches []ref, exportedTips []string) ([]string, error) {
	var tips []string
	for _, r := range branches {
		tips = append(tips, r.object)
	}
	moved := subtractIDs(slices.Clone(tips), exportedTips)
	for _, f := range x.refs.fetched {
		tips = append(tips, f.object)
	}
	out, err := x.listRange(ctx, tips, exportedTips, "--objects", "--no-object-names", "--filter=tree:0", fmt.Sprint("--max-count=", maxCommits))
	if err != nil || x.scope.addedFiles == noAddedFiles {
		return strings.Fields(out), err
	}
	names, err := x.listObjects(ctx, moved, "--no-walk", "--filter=blob:none")
	return append(strings.Fields(out), slices.DeleteFunc(names, isMissingObject)...), err
}
