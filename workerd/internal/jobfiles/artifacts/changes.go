package artifacts

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
)

// Changes are the files that a job has written or deleted in its workspace. They travel in the same bundle as the job's
// artifacts, and the client writes them back into the user's working tree.
type Changes struct {
	*dirsync.Changes
	Root, Checkout string // the attempt's directory, and the name of the checkout within that directory
	IsWithheld     bool   // the user can download the changes, but the client does not write them back
}

// packWithChanges packs the selected artifacts and the job's changes into one bundle. The limits apply to both together.
func (pk *packer) packWithChanges(ctx context.Context, artifacts selected) error {
	checkout, err := nofollow.OpenRoot(pk.Changes.Root, pk.Changes.Checkout)
	if err != nil {
		return err
	}
	defer checkout.Close()
	openChanged := func(name string) (io.ReadCloser, error) { return openChecked(checkout, name) }
	earlier := pk.listEarlier(artifacts)
	all, open, err := pk.Changes.AddToArtifacts(artifacts.Selection, !pk.Changes.IsWithheld, openChanged)
	if err != nil {
		return err
	}
	if err := pk.Limits.Check(all.Files(), all.Bytes); err != nil {
		return err
	}
	addList(all, layers.EarlierList, earlier)
	addList(all, layers.LeftOutList, pk.listLeftOut())
	root := cmp.Or(artifacts.root, checkout) // an empty selection has no root
	return pk.packSelection(ctx, selected{root: root, Selection: all, open: open})
}

// openChecked opens a changed file, and refuses a file that the job itself could not read: see newFileCheck.
func openChecked(root *os.Root, name string) (io.ReadCloser, error) {
	file, err := tree.Open(root, name)
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if check := newFileCheck(root); err == nil && check != nil {
		err = check(info)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// AddStepChanges packs the changes of a CI step, which are in r.StepChanges, as a second bundle behind the artifacts.
// After an error, p still has the artifacts.
func (p *Packed) AddStepChanges(ctx context.Context, r Request) error {
	changes := &packer{Request: Request{Changes: r.StepChanges, Limits: r.Limits, Store: r.Store}, Packed: &Packed{}}
	defer changes.Close()
	if err := changes.packWithChanges(ctx, selected{Selection: &bundle.Selection{}}); err != nil {
		return err
	}
	first := p.Content
	if first == nil {
		root, err := nofollow.OpenRoot(r.StepChanges.Root, r.StepChanges.Checkout)
		if err != nil {
			return err
		}
		defer root.Close()
		if err := (&packer{Request: r, Packed: p}).packSelection(ctx, selected{root: root, Selection: &bundle.Selection{}}); err != nil {
			return err
		}
		first = p.Content
		p.Content = nil
	}
	both, err := first.WithChanges(changes.Content)
	if err == nil {
		p.WithChanges = both
	}
	return err
}
