package liveedit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/sendrule"
)

// This file writes changes back while a job still runs: at a shell's prompts, and when a command
// ends before the others in its workspace. The follower holds its turn from requesting the changes
// until the worker has recorded the result, so that no edit or line of input comes in between.

// takeChanges fetches the changes that the worker has announced, and writes them back.
func (f *Follower) takeChanges(ctx context.Context) {
	defer f.beginTurn(ctx)()
	// Deliver pending edits first, so that the user's latest saves win any conflict.
	f.deliverEdits(ctx, true)
	if ctx.Err() != nil {
		return
	}
	err := f.fetchAndWriteBack(ctx)
	switch {
	case err == nil:
		f.writeBackFailure = nil
	case ctx.Err() != nil, errors.Is(err, console.ErrClosed): // the job has ended, and its result will have the changes
	case f.writeBackFailure == nil || err.Error() != f.writeBackFailure.Error():
		f.writeBackFailure = err
		f.options.PromptNote(fmt.Sprintf("warning: the changes do not come back for now: %v", err))
	}
}

func (f *Follower) fetchAndWriteBack(ctx context.Context) error {
	scratch, err := osfile.CreateNameless(os.TempDir(), "changes-")
	if err != nil {
		return fmt.Errorf("make a scratch file: %w", err)
	}
	defer scratch.Close()
	if err := layers.SendWithoutLayer(f.stream, &pb.TreeEdit{FetchesChanges: true}); err != nil {
		return err
	}
	receipt, err := f.awaitReceipt()
	if err != nil || receipt.Changes == nil {
		return err
	}
	var taken []tree.File
	changes, err := f.receiveChanges(receipt.Changes, scratch)
	if err == nil {
		// Ignore cancellation, so that the end of the shell cannot leave the write-back half done.
		taken, err = f.writeBack(context.WithoutCancel(ctx), changes)
	}
	return cmp.Or(err, f.confirmChanges(taken))
}

// receiveChanges reads a bundle of changes from the stream into scratch. It reads all pieces even
// after an error, because the worker's next answer follows them on the stream.
func (f *Follower) receiveChanges(manifest *pb.Manifest, scratch *os.File) (*bundle.Reader, error) {
	failure := bundle.CheckManifest(manifest)
	for range manifest.Pieces {
		message, err := f.awaitReceipt()
		if err != nil {
			return nil, err
		}
		if failure == nil {
			_, failure = scratch.Write(message.Piece)
		}
	}
	if failure != nil {
		return nil, failure
	}
	return layers.OpenPieces(manifest, scratch)
}

// writeBack applies a job's changes to the working tree. Even after an error, it returns the files
// that are now the same locally and in the job.
func (f *Follower) writeBack(ctx context.Context, changes *bundle.Reader) ([]tree.File, error) {
	applied, taken, err := f.sent.WriteBackAtPrompt(ctx, f.options.Job, changes)
	applied.Skipped = slices.DeleteFunc(applied.Skipped, func(s bundle.Skipped) bool { return f.refusals[s.Name] != nil })
	for _, name := range applied.Unignored {
		f.isSkipped[bundle.Skipped{Name: name, Reason: sendrule.HeldReason}] = true
	}
	f.options.WroteBack(applied)
	return taken, err
}

// confirmChanges tells the worker which of its changes the tree has taken. Both sides then treat
// those files as if the client had sent them.
func (f *Follower) confirmChanges(taken []tree.File) error {
	f.sent.NoteFiles(taken)
	f.view.Files = tree.Patch(f.view.Files, taken)
	answer := &pb.WrittenBack{}
	for _, file := range taken {
		delete(f.refusals, file.Name)
		delete(f.view.unlisted, file.Name)
		change := &pb.TakenChange{Name: []byte(file.Name), TimeNs: file.Time}
		if file.Type != tree.Absent {
			change.Digest = file.Digest[:]
		}
		answer.Taken = append(answer.Taken, change)
	}
	if err := layers.SendWithoutLayer(f.stream, &pb.TreeEdit{WrittenBack: answer}); err != nil {
		return err
	}
	if _, err := f.awaitReceipt(); err != nil {
		return err
	}
	f.options.Journal.addEntry(journalEntry{Files: taken})
	return nil
}
