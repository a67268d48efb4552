package gitexport

import (
	"context"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/bundle"
)

// Preview is a repository's plan, compared with its export. The export may have more than the plan,
// because it keeps objects that earlier uploads have sent.
type Preview struct {
	*Plan
	Withheld       []string // the files that the plan withholds, and the export lacks
	EarlierFiles   []string // the files that the plan withholds, but the export has kept
	Staged         []string // the files that the index has with other content than HEAD
	EarlierObjects int      // how many objects the export has beyond the plan
}

// DryRun is Update for a disposable copy of the export. It changes nothing in the repositories, and
// sets Summary.Previews.
func DryRun(ctx context.Context, dir string, repositories []Repository, scope Scope, report []byte) (*bundle.Selection, Summary, error) {
	var previews []Preview
	exported, summary, err := updateAll(ctx, dir, repositories, scope, report, func(x *export, ctx context.Context) (exportNote, error) {
		if err := x.divertFetches(ctx); err != nil {
			return exportNote{}, err
		}
		note, err := x.updateExport(ctx)
		if err != nil {
			return note, err
		}
		preview, err := x.makePreview(ctx)
		previews = append(previews, preview)
		return note, err
	})
	summary.Previews = previews
	return exported, summary, err
}

// divertFetches makes git store what a partial clone fetches beside the export, and not in the clone.
func (x *export) divertFetches(ctx context.Context) (err error) {
	if x.promisor == "" {
		return nil
	}
	x.env, err = x.divertObjects(ctx, x.noteFile+"-objects")
	return err
}

// makePreview describes an export that is up to date.
func (x *export) makePreview(ctx context.Context) (p Preview, err error) {
	p.Plan, err = x.findPlan(ctx)
	if err != nil {
		return p, err
	}
	staged, err := x.runGit(ctx, nil, "diff", "--cached", "--name-only", "-z", "--no-renames", "--ignore-submodules", "--diff-filter=d")
	if err != nil {
		return p, err
	}
	p.Staged = strings.FieldsFunc(staged, func(r rune) bool { return r == 0 })
	exported, err := x.listExportedObjects(ctx)
	isExported := makeIDSet(exported)
	isEarlier := makeIDSet(subtractIDs(exported, slices.Concat(p.objects.ids, p.objects.refFiles)))
	p.EarlierObjects = len(isEarlier)
	for id, name := range p.withheld {
		switch {
		case isEarlier[id]:
			p.EarlierFiles = append(p.EarlierFiles, unquoteName(name))
		case !isExported[id]: // otherwise the index has the same content
			p.Withheld = append(p.Withheld, unquoteName(name))
		}
	}
	p.Withheld = slices.Compact(slices.Sorted(slices.Values(p.Withheld)))
	p.EarlierFiles = slices.Compact(slices.Sorted(slices.Values(p.EarlierFiles)))
	return p, err
}

// findPlan returns the plan that updateExport has carried out. If that has reused the history of an
// earlier upload, findPlan plans it again.
func (x *export) findPlan(ctx context.Context) (*Plan, error) {
	if x.plan != nil {
		return x.plan, nil
	}
	h, err := x.selectHistory(ctx)
	if err != nil {
		return nil, err
	}
	index, err := x.listIndex(ctx)
	if err != nil {
		return nil, err
	}
	x.scope.addedFiles = max(x.scope.addedFiles, x.addedFiles)
	return x.makePlan(ctx, h, index, x.formatIndex(index))
}
