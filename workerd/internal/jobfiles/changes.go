package jobfiles

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"

	"github.com/weirbuild/weir/internal/tree"
)

// hasChanges reports whether changes of the workspace go back to the client, with the artifacts.
func (a *Attempt) hasChanges() bool { return a.workspace != nil && a.workspace.changes != nil }

// packWithChanges packs a selection of artifacts together with what the job has changed in its workspace.
func (x *Artifacts) packWithChanges(ctx context.Context, s selected) error {
	w := x.attempt.workspace
	checkout, err := openRoot(w.Dir, w.dirName)
	if err != nil {
		return err
	}
	defer checkout.Close()
	all, open, err := w.changes.AddToArtifacts(s.Selection, !w.isWithheld, func(name string) (io.ReadCloser, error) {
		return openChecked(checkout, name)
	})
	if err == nil {
		err = x.attempt.limits().Check(all.Files(), all.Bytes)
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
