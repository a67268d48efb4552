// Package workspacetest runs the worker's code for workspaces without a worker, so that a test can join it with the
// client's in one process.
package workspacetest

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// Workspace is a kept directory. Like a worker, it reads its record from disk for each command.
type Workspace struct {
	Dir string // private; it must exist

	tracker *dirsync.Tracker
}

// Checkout returns the directory in which commands run.
func (w *Workspace) Checkout() string { return filepath.Join(w.Dir, "checkout") }

func (w *Workspace) recordFile() string { return filepath.Join(w.Dir, "record") }

// Begin makes the checkout ready for a command, and returns what the user would be told.
func (w *Workspace) Begin(ctx context.Context, upload *layers.Tree, request *pb.Workspace) (notes []string, err error) {
	last, err := dirsync.ReadRecord(w.recordFile(), upload.Files)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, w.beginEmpty(ctx, upload, request)
	}
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(w.Checkout())
	if err != nil {
		return nil, err
	}
	defer root.Close()
	if err := last.Refresh(root); err != nil {
		return nil, err
	}
	update, err := dirsync.Apply(ctx, root, last, upload, request, nil)
	if doubt, ok := errors.AsType[*dirsync.UnknownStateError](err); ok {
		return []string{"an empty workspace, since " + doubt.Why}, w.beginEmpty(ctx, upload, request)
	}
	if err == nil {
		err = update.DateChanges(ctx, root, w.Dir)
	}
	if err != nil {
		return nil, err
	}
	w.tracker, err = update.BeginJob(ctx, root, w.Dir, nil, false)
	return update.Notes, err
}

func (w *Workspace) beginEmpty(ctx context.Context, upload *layers.Tree, request *pb.Workspace) error {
	if err := cmp.Or(os.RemoveAll(w.Checkout()), os.Mkdir(w.Checkout(), 0o755)); err != nil {
		return err
	}
	root, err := os.OpenRoot(w.Checkout())
	if err != nil {
		return err
	}
	defer root.Close()
	update, err := dirsync.Apply(ctx, root, &dirsync.Record{}, upload, request, nil)
	if err != nil {
		return err
	}
	var sources filetimes.Sources
	update.AddSources(&sources)
	if _, err := sources.Date(ctx, root, nil, filetimes.Options{ClockDir: w.Dir}); err != nil {
		return err
	}
	w.tracker, err = update.BeginJob(ctx, root, w.Dir, nil, false)
	return err
}

// ServeEdits applies the edits on a stream while a command runs, until the stream ends.
func (w *Workspace) ServeEdits(ctx context.Context, stream io.ReadWriter) error {
	for from := bufio.NewReader(stream); ; {
		header, pieces, err := layers.ReceiveEdit(from)
		if err != nil {
			return err
		}
		receipt := &pb.EditReceipt{}
		switch {
		case header.FetchesChanges:
			if err := w.sendChanges(ctx, stream); err != nil {
				return err
			}
			continue
		case header.WrittenBack != nil:
			w.tracker.NoteWriteBack(header.WrittenBack)
		default:
			receipt.Refused, err = w.applyEdit(ctx, header, pieces)
		}
		if err != nil {
			receipt.Error = err.Error()
		}
		if err := layers.SendReceipt(stream, receipt); err != nil {
			return err
		}
	}
}

func (w *Workspace) findChanges() (*dirsync.Changes, error) {
	root, err := os.OpenRoot(w.Checkout())
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return w.tracker.FindChanges(root, w.Dir)
}

// HasUndeclinedChanges reports whether a shell at its prompt would announce changes.
func (w *Workspace) HasUndeclinedChanges() (bool, error) {
	changes, err := w.findChanges()
	return err == nil && w.tracker.HasUndeclinedChanges(changes), err
}

// HasDifference reports whether a shell would be warned before its next line.
func (w *Workspace) HasDifference() (bool, error) {
	changes, err := w.findChanges()
	return err == nil && w.tracker.DescribeDifference(changes, nil) != "", err
}

func (w *Workspace) sendChanges(ctx context.Context, to io.Writer) error {
	root, err := os.OpenRoot(w.Checkout())
	if err != nil {
		return err
	}
	defer root.Close()
	changes, err := w.tracker.FindChanges(root, w.Dir)
	if err != nil {
		return err
	}
	scratch, err := os.Create(filepath.Join(w.Dir, "offer"))
	if err != nil {
		return err
	}
	defer scratch.Close()
	packed, err := packChanges(ctx, root, changes, scratch)
	if err != nil {
		return err
	}
	w.tracker.OfferChanges(changes)
	return layers.SendChanges(ctx, to, packed)
}

func (w *Workspace) applyEdit(ctx context.Context, header *pb.TreeEdit, pieces io.Reader) ([]*pb.RefusedEdit, error) {
	scratchDir, err := os.MkdirTemp(w.Dir, "edit-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(scratchDir) }() // anything left is removed with w.Dir
	scratch, err := os.Create(filepath.Join(scratchDir, "pieces"))
	if err != nil {
		return nil, err
	}
	defer scratch.Close()
	edit, err := layers.OpenEdit(ctx, header, pieces, scratch)
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(w.Checkout())
	if err != nil {
		return nil, err
	}
	defer root.Close()
	return w.tracker.ApplyEdit(ctx, root, edit, scratchDir, nil)
}

// HasChangedFiles reports whether the command that has ended has written or removed a source.
func (w *Workspace) HasChangedFiles() bool { return w.tracker.HasChanges }

// End ends a command. It packs the command's changes into scratch, or returns nil if there are none
// to write back.
func (w *Workspace) End(ctx context.Context, job uint64, request *pb.Workspace, scratch *os.File) (*bundle.Packed, error) {
	root, err := os.OpenRoot(w.Checkout())
	if err != nil {
		return nil, err
	}
	defer root.Close()
	w.tracker.Command = request.Command
	w.tracker.Job = job
	changes, err := w.tracker.EndJob(root, w.Dir)
	if err == nil {
		err = w.tracker.Write(w.recordFile())
	}
	if err != nil || changes.IsEmpty() || changes.HasMissedHistory {
		return nil, err
	}
	return packChanges(ctx, root, changes, scratch)
}

func packChanges(ctx context.Context, root *os.Root, changes *dirsync.Changes, scratch *os.File) (*bundle.Packed, error) {
	selection, open, err := changes.AddToArtifacts(&bundle.Selection{}, true, func(name string) (io.ReadCloser, error) {
		return tree.Open(root, name)
	})
	if err != nil {
		return nil, err
	}
	return bundle.Pack(ctx, root, selection, scratch, bundle.PackOptions{Open: open})
}
