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
	Readable       []string // the files that the upload or the plan leaves out, but the export has in some version
	EarlierFiles   []string // the files that the plan withholds, but the export has kept
	Staged         []string // the files that the index has with other content than HEAD
	EarlierObjects int      // how many objects the export has beyond the plan
}

// DryRun is Update for a disposable copy of the export. It changes nothing in the repositories, and
// sets Summary.Previews. leftOut names the files and directories of the tree that are not sent.
func DryRun(
	ctx context.Context,
	dir string,
	repositories []Repository,
	scope Scope,
	report []byte,
	leftOut []string,
) (*bundle.Selection, Summary, error) {
	var previews []Preview
	exported, summary, err := updateAll(ctx, dir, repositories, scope, report, func(x *export, ctx context.Context) (exportNote, error) {
		if err := x.divertFetches(ctx); err != nil {
			return exportNote{}, err
		}
		note, err := x.updateExport(ctx)
		if err != nil {
			return note, err
		}
		preview, err := x.makePreview(ctx, leftOut)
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
func (x *export) makePreview(ctx context.Context, leftOut []string) (p Preview, err error) {
	p.Plan, err = x.findPlan(ctx)
	if err != nil {
		return p, err
	}
	staged, err := x.runGit(ctx, nil, "diff", "--cached", "--name-only", "-z", "--no-renames", "--ignore-submodules", "--diff-filter=d")
	if err != nil {
		return p, err
	}
	p.Staged = strings.FieldsFunc(staged, func(r rune) bool { return r == 0 })
	exported, err := x.describeExportedObjects(ctx)
	if err != nil {
		return p, err
	}
	isEarlier := makeIDSet(subtractIDs(slices.Clone(exported.ids), slices.Concat(p.objects.ids, p.objects.refFiles)))
	p.EarlierObjects = len(isEarlier)
	for id, name := range p.withheld {
		switch {
		case isEarlier[id]:
			p.EarlierFiles = append(p.EarlierFiles, unquoteName(name))
		case exported.has[id]: // the index has the same content
			p.Readable = append(p.Readable, unquoteName(name))
		default:
			p.Withheld = append(p.Withheld, unquoteName(name))
		}
	}
	names := slices.Clone(p.Withheld)
	for _, name := range leftOut {
		if own, isOwn := strings.CutPrefix(name, x.prefix); isOwn && own != "" {
			names = append(names, own)
		}
	}
	readable, err := x.listReadableFiles(ctx, names, exported, isEarlier)
	p.Readable = slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.Readable, p.EarlierFiles, readable))))
	p.Withheld = subtractIDs(slices.Compact(slices.Sorted(slices.Values(p.Withheld))), p.Readable)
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
	p, err := x.makePlan(ctx, h, index, x.formatIndex(index))
	x.addedFiles = p.objects.addedFiles
	return p, err
}
