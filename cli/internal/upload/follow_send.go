package upload

import (
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// editError is why a worker has taken nothing of an edit.
type editError struct{ why string }

func (e *editError) Error() string { return e.why }

// editStore is a running job as the Store for one layer.
type editStore struct {
	Store    // is never asked to renew
	follower *Follower
	isGit    bool
	savedAt  time.Time
	refused  []*pb.RefusedEdit
}

func (s *editStore) Put(_ context.Context, packed *bundle.Packed, _ func(sent, total int64)) error {
	header := &pb.TreeEdit{IsGit: s.isGit, SavedNs: s.savedAt.UnixNano(), SaveWins: true, Copied: s.follower.copied}
	s.follower.copied = nil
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

// sendListing sends what has changed since the last look, and brings the list of what the job has up to date. It
// returns the changes for the list of what was seen. That includes the names that the worker refuses.
func (f *Follower) sendListing(ctx context.Context, now *listing, sent *[]tree.File) (seen []tree.File, err error) {
	root, err := os.OpenRoot(now.dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	seen = now.files
	for old, file := range tree.Pair(now.before, now.files) {
		if file == nil {
			seen = append(seen, tree.File{Name: old.Name})
		}
	}
	store := &editStore{follower: f, isGit: now.isGit, savedAt: now.dateChanges(f.result.startedAt)}
	layer := &stack{
		store: store, dir: now.dir, root: root, file: filepath.Join(os.TempDir(), "weir"), isGit: now.isGit,
		files: now.selectChanges(root, *sent, f.result.isWithdrawn), checkLimits: func() error { return nil }, // the listing has
	}
	if len(layer.files) == 0 {
		return seen, nil
	}
	f.result.hasEdits = f.result.hasEdits || !now.isGit
	if err := layer.sendLayer(ctx, now.entries, true); err != nil {
		return nil, err
	}
	tree.Sort(seen)
	for _, packed := range layer.files {
		if file := tree.Find(seen, packed.Name); file != nil { // otherwise it was unlisted
			*file = packed
		}
	}
	arrived := f.dropRefused(ctx, now.before, layer.files, store.refused)
	*sent = tree.Patch(*sent, arrived)
	if now.isGit {
		f.options.Journal.addEntry(journalEntry{GitFiles: arrived})
	} else {
		f.options.Journal.addEntry(journalEntry{Files: arrived})
	}
	return seen, nil
}

// dropRefused notes the names that the worker has left alone, and returns the other files.
func (f *Follower) dropRefused(ctx context.Context, before, files []tree.File, refused []*pb.RefusedEdit) []tree.File {
	f.copyVersions(ctx, refused)
	isRefused := map[string]bool{}
	for _, r := range refused {
		name := string(r.Name)
		isRefused[name] = true
		old, file, sent := tree.Find(before, name), tree.Find(files, name), f.result.findSent(name)
		if r.IsConflict && isFileOrLink(sent) {
			sent.Digest = tree.Digest{1} // no file has that, so the user's content is sent again, and no write-back replaces it
		}
		isDeletion := file == nil || file.Type == tree.Absent
		isRetry := isUnchanged(old, file) || (old == nil && isDeletion)
		if last := f.refusals[name]; isRetry && last != nil && last.reason == r.Reason {
			continue
		}
		isNamedByWorker := r.IsConflict && sent != nil // its scan passes over an output that is in the way of a new file
		f.refusals[name] = &refusal{reason: r.Reason, isRepeated: !tree.IsInGit(name) && !isNamedByWorker}
	}
	arrived := slices.DeleteFunc(files, func(file tree.File) bool { return isRefused[file.Name] })
	for i := range arrived {
		delete(f.refusals, arrived[i].Name)
	}
	return arrived
}

// copyVersions puts the command's versions of refused files on the user's disk, so that the next edit may replace them.
// It brings their reasons up to date.
func (f *Follower) copyVersions(ctx context.Context, refused []*pb.RefusedEdit) {
	makeDir := sync.OnceValues(func() (string, error) { return MakeBackupDir(ctx, f.options.Job, f.result.dir) })
	var names []string
	for _, r := range refused {
		if r.Version == nil {
			continue
		}
		r.Reason = "the command keeps changing it"
		if tree.Type(r.Version.Type) != tree.Absent {
			if err := copyVersion(makeDir, string(r.Name), r.Version); err != nil {
				r.Reason = "the command has changed it too, and weir cannot copy that version: " + err.Error()
				continue
			}
			names = append(names, string(r.Name))
		}
		f.copied = append(f.copied, r.Version.Id)
	}
	if len(names) > 0 {
		dir, _ := makeDir()
		f.options.Replaced(names, dir)
	}
}

func copyVersion(makeDir func() (string, error), name string, v *pb.FileVersion) error {
	dir, err := makeDir()
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir) // the worker has chosen the name
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	if tree.Type(v.Type) == tree.Symlink {
		return root.Symlink(string(v.Content), name)
	}
	if v.IsExecutable {
		return root.WriteFile(name, v.Content, 0o700)
	}
	return root.WriteFile(name, v.Content, 0o600)
}

func isUnchanged(old, f *tree.File) bool {
	return old != nil && f != nil && old.HasSameContent(f) && (f.Type != tree.Regular || f.Time == old.Time)
}

// selectChanges returns the files of a layer for a job that has some others.
func (l *listing) selectChanges(root *os.Root, sent []tree.File, isWithdrawn func(name string) bool) (changes []tree.File) {
	var left []string
	for name := range l.unlisted {
		if tree.Find(l.files, name) == nil {
			left = append(left, name)
		}
	}
	for _, name := range l.retried {
		if tree.Find(l.before, name) == nil && tree.Find(l.files, name) == nil && !l.unlisted[name] { // a refused deletion
			left = append(left, name)
		}
	}
	isNeededDir := map[string]bool{}
	for old, f := range tree.Pair(l.before, l.files) {
		if f == nil {
			left = append(left, old.Name)
			continue
		}
		_, isRetried := slices.BinarySearch(l.retried, f.Name)
		if isUnchanged(old, f) && !isRetried {
			continue
		}
		change := *f
		change.Layer, change.TimeLayer = pending, pending
		if has := tree.Find(sent, f.Name); has != nil && has.HasSameContent(f) {
			change.Layer = 0 // only its time travels
		}
		changes = append(changes, change)
		isNeededDir[f.Name] = true
		for dir := path.Dir(f.Name); change.Layer == pending && !isNeededDir[dir]; dir = path.Dir(dir) {
			isNeededDir[dir] = true
			if parent := tree.Find(l.files, dir); parent != nil { // the worker may have refused it before
				changes = append(changes, *parent)
			}
		}
	}
	for _, name := range l.selectDeleted(root, left, isWithdrawn) {
		changes = append(changes, tree.File{Name: name, Layer: pending, TimeLayer: pending})
	}
	tree.Sort(changes)
	return changes
}

// selectDeleted returns the names to delete on the worker, among those that have left the listing. A name that is still on
// disk stays there as unlisted, since git may now ignore it, or it was gone only for a moment. A withdrawn file does not.
func (l *listing) selectDeleted(root *os.Root, left []string, isWithdrawn func(name string) bool) []string {
	disk := tree.NewCursor(root)
	defer disk.Close()
	l.unlisted = map[string]bool{}
	var isListed map[string]bool // by folded names, since the disk may answer to a file's former spelling
	return slices.DeleteFunc(left, func(name string) bool {
		stat, err := disk.Stat(name)
		if err != nil || tree.TypeOf(stat.Mode) == tree.Absent || (!l.isGit && !stat.Mode.IsDir() && isWithdrawn(name)) {
			return false
		}
		if isListed == nil {
			isListed = map[string]bool{}
			for i := range l.files {
				isListed[tree.FoldName(l.files[i].Name)] = true
			}
		}
		if isListed[tree.FoldName(name)] {
			return false
		}
		l.unlisted[name] = true
		return true
	})
}

// listExport lists the export of the tree's repositories. It stays as it is until release is called.
func (f *Follower) listExport(ctx context.Context) (_ *listing, release func(), err error) {
	o := f.view.options
	stateDir, release, err := claimStateDir(ctx, o.Dir, o.Place)
	if err != nil {
		return nil, nil, err
	}
	l := &listing{stack: &stack{dir: filepath.Join(stateDir, "export"), isGit: true}}
	exported, _, err := exportGit(ctx, l.dir, f.view.repositories, nil)
	if err == nil {
		// The report is about the commands before this one.
		l.entries = slices.DeleteFunc(exported.Entries, func(e bundle.Entry) bool { return e.Name == layers.ReportName })
		l.before = tree.Patch(f.seenGit, []tree.File{{Name: layers.ReportName}})
		err = l.describeEntries(ctx)
	}
	if err != nil {
		release()
		return nil, nil, err
	}
	return l, release, nil
}
