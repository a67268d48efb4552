package artifacts

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/helddir"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

// Changes are what a job has changed in its workspace.
type Changes struct {
	*workspace.Changes
	Root, Checkout string // the attempt's directory, and the checkout's name in it
	IsWithheld     bool   // they are stored only for the user to look at
}

// packWithChanges packs a selection of artifacts together with what the job has changed in its workspace.
func (x *packer) packWithChanges(ctx context.Context, s selected) error {
	checkout, err := helddir.OpenRoot(x.Changes.Root, x.Changes.Checkout)
	if err != nil {
		return err
	}
	defer checkout.Close()
	all, open, err := x.Changes.AddToArtifacts(s.Selection, !x.Changes.IsWithheld, func(name string) (io.ReadCloser, error) {
		return openChecked(checkout, name)
	})
	if err == nil {
		err = x.Limits.Check(all.Files(), all.Bytes)
	}
	if err != nil {
		return err
	}
	return x.packSelection(ctx, selected{root: cmp.Or(s.root, checkout), Selection: all, open: open})
}

// openChecked opens a file that Pack would accept.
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
