package upload

import (
	"cmp"
	"context"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// Listing describes some or all of the names in a directory as they would be sent.
type Listing struct {
	Dir    string
	IsGit  bool // Dir is the export of the tree's repositories
	Files  []tree.File
	Before []tree.File // the previous versions of the same names

	IsComplete bool // the listing covers the whole working tree
	Skipped    []bundle.Skipped

	entries []bundle.Entry
}

// SendLayer stores one layer with changes, which are files of the listing and removals. Their content
// is sent if their Layer is Pending, and their time if their TimeLayer is. It updates changes to what
// was packed. root must be l.Dir.
func (l *Listing) SendLayer(ctx context.Context, store Store, root *os.Root, changes []tree.File) error {
	s := &stack{
		store: store, dir: l.Dir, root: root, file: filepath.Join(os.TempDir(), "weir"), isGit: l.IsGit, files: changes,
		checkLimits: func() error { return nil }, // making the listing has checked them
	}
	return s.sendLayer(ctx, l.entries, layerForm{hasListing: true})
}

// describeEntries fills l.Files from l.entries. It reads only the files whose metadata cannot show
// whether they have changed.
func (l *Listing) describeEntries(ctx context.Context, repositories []gitexport.Repository) (err error) {
	s := &stack{dir: l.Dir, isGit: l.IsGit, repositories: repositories}
	s.root, err = os.OpenRoot(l.Dir)
	if err != nil {
		return err
	}
	defer s.root.Close()
	if err := s.listFiles(ctx, l.entries); err != nil {
		return err
	}
	l.Files = s.files
	var suspects []tree.File
	for old, f := range tree.Pair(l.Before, l.Files) {
		switch {
		case old == nil || f == nil || old.Type != tree.Regular || f.Type != tree.Regular:
		case f.Stamp != 0 && f.Stamp == old.Stamp:
			f.Size, f.Digest, f.Flags = old.Size, old.Digest, old.Flags
		default:
			suspects = append(suspects, *old)
		}
	}
	_, err = s.readUnknown(ctx, suspects)
	return err
}

// EarliestChangeTime returns the time of the earliest change in a listing, as make would see it. It uses
// the file's modification time and, for a new or deleted name, also that of the directory. Times
// before since are ignored. The time of a file that was edited and then renamed does count, because
// the job may have generated something before that edit.
func (l *Listing) EarliestChangeTime(since time.Time) time.Time {
	const coarsestTick = 2 * time.Second
	earliest := time.Now()
	noteTime := func(t time.Time) {
		if t.After(since.Add(-coarsestTick)) && t.Before(earliest) {
			earliest = t
		}
	}
	// isTimeOfDeleted holds the times of deleted files that were not edited after since. A new file
	// with such a time was only renamed, even if its time is within coarsestTick of since.
	isTimeOfDeleted := map[int64]bool{}
	for old, f := range tree.Pair(l.Before, l.Files) {
		if f == nil && old.Type == tree.Regular && old.Time < since.UnixNano() {
			isTimeOfDeleted[old.Time] = true
		}
	}
	dirs := map[string]bool{}
	for old, f := range tree.Pair(l.Before, l.Files) {
		isWritten := f != nil && f.Type == tree.Regular && !IsUnchanged(old, f)
		if isWritten && (old != nil || !isTimeOfDeleted[f.Time]) {
			noteTime(time.Unix(0, f.Time))
		}
		isNewOrDeleted := old == nil || f == nil
		if isNewOrDeleted || (f.Type != tree.Regular && !IsUnchanged(old, f)) {
			dirs[path.Dir(cmp.Or(old, f).Name)] = true
		}
	}
	for dir := range dirs {
		if info, err := os.Lstat(filepath.Join(l.Dir, filepath.FromSlash(dir))); err == nil {
			noteTime(info.ModTime())
		}
	}
	return earliest
}

// IsFileOrLink reports whether f is neither nil nor a directory.
func IsFileOrLink(f *tree.File) bool { return f != nil && f.Type != tree.Directory }

// IsUnchanged reports whether both versions exist, with the same content and, for a regular file, the same time.
func IsUnchanged(old, f *tree.File) bool {
	if old == nil || f == nil {
		return false
	}
	return old.HasSameContent(f) && (f.Type != tree.Regular || f.Time == old.Time)
}
