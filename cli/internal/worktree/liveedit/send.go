package liveedit

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// editError is the worker's reason for rejecting a whole edit.
type editError struct{ why string }

func (e *editError) Error() string { return e.why }

// editStore is a Store that sends one layer to a running job as an edit, instead of storing it in
// the cluster.
type editStore struct {
	upload.Store // nil, because Renew is never called
	follower     *Follower
	isGit        bool
	savedAt      time.Time
	refused      []*pb.RefusedEdit
}

func (s *editStore) Put(_ context.Context, packed *bundle.Packed, _ func(sent, total int64)) error {
	header := &pb.TreeEdit{IsGit: s.isGit, SavedNs: s.savedAt.UnixNano()}
	for _, r := range s.follower.refusals {
		if r.copiedVersion != nil {
			header.Copied = append(header.Copied, r.copiedVersion)
		}
	}
	if err := layers.SendEdit(s.follower.stream, header, packed); err != nil {
		return fmt.Errorf("send them to the worker: %w", err)
	}
	receipt, err := s.follower.awaitReceipt()
	if err != nil {
		return err
	}
	s.refused = receipt.Refused
	return nil
}

// awaitReceipt returns the worker's next answer.
func (f *Follower) awaitReceipt() (*pb.EditReceipt, error) {
	receipt, ok := <-f.receipts
	if !ok {
		return nil, fmt.Errorf("read the worker's answer: %w", f.readError)
	}
	if receipt.Error != "" {
		return nil, &editError{receipt.Error}
	}
	return receipt, nil
}

// listing is a Listing that is about to be delivered.
type listing struct {
	*upload.Listing
	retried  []string        // the names to send even if the files are unchanged
	unlisted map[string]bool // see view.unlisted; selectChanges updates it
}

// sendListing sends the job what has changed since the last listing, and notes that in f.sent. It returns
// the changes to apply to the list of locally seen files, including those that the worker refused.
func (f *Follower) sendListing(ctx context.Context, now *listing) (seen []tree.File, err error) {
	root, err := os.OpenRoot(now.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	seen = now.Files
	for old, file := range tree.Pair(now.Before, now.Files) {
		if file == nil {
			seen = append(seen, tree.File{Name: old.Name})
		}
	}
	store := &editStore{follower: f, isGit: now.IsGit, savedAt: now.EarliestChangeTime(f.sent.StartedAt)}
	sent := f.sent.Files()
	if now.IsGit {
		sent = f.sent.GitFiles()
	}
	changes := now.selectChanges(root, sent, f.isWithdrawn)
	if len(changes) == 0 {
		return seen, nil
	}
	if !now.IsGit {
		f.sent.NoteEdit()
	}
	if err := now.SendLayer(ctx, store, root, changes); err != nil {
		return nil, err
	}
	tree.Sort(seen)
	for _, packed := range changes {
		// A file that is missing from seen was in l.unlisted.
		if file := tree.Find(seen, packed.Name); file != nil {
			*file = packed
		}
	}
	arrived := f.dropRefused(ctx, now.Before, changes, store.refused)
	if now.IsGit {
		f.sent.NoteGitFiles(arrived)
		f.options.Journal.addEntry(journalEntry{GitFiles: arrived})
	} else {
		f.sent.NoteFiles(arrived)
		f.options.Journal.addEntry(journalEntry{Files: arrived})
	}
	return seen, nil
}

// selectChanges returns the changes that the next layer must contain, for a job that already has
// the files in sent.
func (l *listing) selectChanges(root *os.Root, sent []tree.File, isWithdrawn func(name string) bool) (changes []tree.File) {
	var left []string
	for name := range l.unlisted {
		if tree.Find(l.Files, name) == nil {
			left = append(left, name)
		}
	}
	for _, name := range l.retried {
		// The worker refused to delete this name before, so try again.
		if tree.Find(l.Before, name) == nil && tree.Find(l.Files, name) == nil && !l.unlisted[name] {
			left = append(left, name)
		}
	}
	isNeededDir := map[string]bool{}
	for old, f := range tree.Pair(l.Before, l.Files) {
		if f == nil {
			left = append(left, old.Name)
			continue
		}
		_, isRetried := slices.BinarySearch(l.retried, f.Name)
		if upload.IsUnchanged(old, f) && !isRetried {
			continue
		}
		change := *f
		change.Layer = upload.Pending
		change.TimeLayer = upload.Pending
		if has := tree.Find(sent, f.Name); has != nil && has.HasSameContent(f) {
			change.Layer = 0 // the job has the content, so send only the time
		}
		changes = append(changes, change)
		isNeededDir[f.Name] = true
		for dir := path.Dir(f.Name); change.Layer == upload.Pending && !isNeededDir[dir]; dir = path.Dir(dir) {
			isNeededDir[dir] = true
			// Send the parent directory again, because the worker may have refused it before.
			if parent := tree.Find(l.Files, dir); parent != nil {
				changes = append(changes, *parent)
			}
		}
	}
	for _, name := range l.selectDeleted(root, left, isWithdrawn) {
		changes = append(changes, tree.File{Name: name, Layer: upload.Pending, TimeLayer: upload.Pending})
	}
	tree.Sort(changes)
	return changes
}

// selectDeleted returns the names to delete on the worker, among those that have disappeared from
// the listing. A name that still exists locally is kept on the worker and recorded in l.unlisted:
// git may now ignore it, or it was gone only for a moment. The exception is a file whose --include
// has ended, which is deleted.
func (l *listing) selectDeleted(root *os.Root, left []string, isWithdrawn func(name string) bool) []string {
	disk := tree.NewCursor(root)
	defer disk.Close()
	l.unlisted = map[string]bool{}
	// isListed is keyed by tree.FoldName, because a case-insensitive disk still finds a renamed
	// file under its old spelling.
	var isListed map[string]bool
	return slices.DeleteFunc(left, func(name string) bool {
		stat, err := disk.Stat(name)
		isGone := err != nil || tree.TypeOf(stat.Mode) == tree.Absent
		if isGone {
			return false
		}
		if !l.IsGit && !stat.Mode.IsDir() && isWithdrawn(name) {
			return false
		}
		if isListed == nil {
			isListed = map[string]bool{}
			for i := range l.Files {
				isListed[tree.FoldName(l.Files[i].Name)] = true
			}
		}
		if isListed[tree.FoldName(name)] {
			return false
		}
		l.unlisted[name] = true
		return true
	})
}
