package upload

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// view is a snapshot of a working tree, as it was last seen. Its methods find what has changed
// since, and run git only if necessary.
type view struct {
	options      *Options
	repositories []repository
	files        []tree.File // a regular file has no digest if it was never needed
	rules        ruleTexts   // the ignore rules at the last listing
	parsedRules  map[string]*tree.IgnoreRules
	topTime      int64
	seenAt       time.Time // the time just before the last scan of the whole tree
	// unlisted holds the names that are no longer uploaded but that the job keeps, because they
	// still existed locally when they disappeared from the listing.
	unlisted map[string]bool
}

// listing describes some or all of the names in a directory as they would be sent.
type listing struct {
	*stack
	entries []bundle.Entry
	before  []tree.File // the previous versions of the same names

	isComplete bool // the listing covers the whole working tree
	skipped    []bundle.Skipped
	retried    []string        // see changeHints.retried
	unlisted   map[string]bool // see view.unlisted; selectChanges updates it
}

func (r *Result) newView() *view {
	return &view{
		options: &r.options, repositories: r.repositories, files: tree.Patch(r.files, nil), topTime: r.topTime, seenAt: r.startedAt,
		rules: r.rules, parsedRules: map[string]*tree.IgnoreRules{}, unlisted: map[string]bool{},
	}
}

// ListEdits returns the local files and symlinks that differ from what the job has received.
func (r *Result) ListEdits(ctx context.Context) (edited []string, err error) {
	now, err := r.listSuspects(ctx)
	if err != nil {
		return nil, err
	}
	for old, f := range tree.Diff(now.before, now.files) {
		if isFileOrLink(old) || isFileOrLink(f) {
			edited = append(edited, cmp.Or(old, f).Name)
		}
	}
	return edited, nil
}

// listSuspects returns a listing that includes every name that differs from what the job has
// received. It may include unchanged names too.
func (r *Result) listSuspects(ctx context.Context) (*listing, error) {
	v := r.newView()
	// Leave out the files that git has begun to ignore.
	v.files = slices.DeleteFunc(v.files, func(f tree.File) bool { return r.unlisted[f.Name] })
	suspects, err := v.findSuspects()
	if err != nil || len(suspects) == 0 {
		return &listing{stack: &stack{}}, err
	}
	return v.listNames(ctx, suspects, v.listAll)
}

// earliestChangeTime returns the time of the earliest change in a listing, as make would see it. It uses
// the file's modification time and, for a new or deleted name, also that of the directory. Times
// before since are ignored. The time of a file that was edited and then renamed does count, because
// the job may have generated something before that edit.
func (l *listing) earliestChangeTime(since time.Time) time.Time {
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
	for old, f := range tree.Pair(l.before, l.files) {
		if f == nil && old.Type == tree.Regular && old.Time < since.UnixNano() {
			isTimeOfDeleted[old.Time] = true
		}
	}
	dirs := map[string]bool{}
	for old, f := range tree.Pair(l.before, l.files) {
		isWritten := f != nil && f.Type == tree.Regular && !isUnchanged(old, f)
		if isWritten && (old != nil || !isTimeOfDeleted[f.Time]) {
			noteTime(time.Unix(0, f.Time))
		}
		if old == nil || f == nil || (f.Type != tree.Regular && !isUnchanged(old, f)) {
			dirs[path.Dir(cmp.Or(old, f).Name)] = true
		}
	}
	for dir := range dirs {
		if info, err := os.Lstat(filepath.Join(l.dir, filepath.FromSlash(dir))); err == nil {
			noteTime(info.ModTime())
		}
	}
	return earliest
}

func isFileOrLink(f *tree.File) bool { return f != nil && f.Type != tree.Directory }

// findSuspects returns the sorted names whose metadata shows that they may have changed. For a new
// file it returns the parent directory, which may be ".".
func (v *view) findSuspects() ([]string, error) {
	root, err := os.OpenRoot(v.options.Dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	top, err := tree.OpenDir(root, ".")
	if err != nil {
		return nil, err
	}
	defer top.Close()
	const minPart, maxParts = 1000, 8
	partSize := max(minPart, len(v.files)/min(maxParts, runtime.GOMAXPROCS(0))+1)
	parts := slices.Collect(slices.Chunk(v.files, partSize))
	parts = slices.Insert(parts, 0, []tree.File{{Name: ".", Type: tree.Directory, Time: v.topTime}})
	suspects := make([][]string, len(parts))
	var checks sync.WaitGroup
	for i, part := range parts {
		checks.Go(func() {
			// Stat each whole path, which is cheaper than opening every directory. If a symlink has
			// replaced a directory, that directory is itself a suspect.
			for j := range part {
				if stat, err := top.Stat(part[j].Name); err != nil || v.isSuspect(&part[j], stat) {
					suspects[i] = append(suspects[i], part[j].Name)
				}
			}
		})
	}
	checks.Wait()
	return slices.Concat(suspects...), nil
}

func (v *view) isSuspect(f *tree.File, stat tree.Stat) bool {
	tick := 20 * time.Millisecond // resolution of the file system's timestamps
	if stat.Changed%int64(time.Second) == 0 {
		tick = 2 * time.Second
	}
	hasOtherSize := f.Type == tree.Regular && f.Flags&isConverted == 0 && stat.Size != f.Size
	return hasOtherSize || stat.Modified != f.Time || stat.Changed >= v.seenAt.Add(-tick).UnixNano()
}

// listNames lists only the given names, if each is a regular file that was one before or is new in
// a known directory, and cannot affect which other files are uploaded. Otherwise it calls listAll.
// The caller must have checked that git ignores none of the new names.
func (v *view) listNames(ctx context.Context, names []string, listAll func(context.Context) (*listing, error)) (*listing, error) {
	if slices.ContainsFunc(v.repositories, func(r repository) bool { return r.convertsLineEnds || r.ignoresModes }) || v.mayBeHeld(names) {
		return listAll(ctx)
	}
	entries := map[string]bundle.Entry{}
	for _, name := range names {
		info, err := v.options.statName(name)
		if !v.hasPlaceForFile(name) || isRulesFile(name) || err != nil || !info.Mode().IsRegular() {
			return listAll(ctx)
		}
		entries[name] = bundle.Entry{Name: name, Type: bundle.File, Mode: info.Mode(), Size: info.Size(), ModTime: info.ModTime()}
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			entries[dir] = bundle.Entry{Name: dir, Type: bundle.Dir, ModTime: time.Unix(0, tree.Find(v.files, dir).Time)}
		}
	}
	if err := v.checkLimitsWith(entries); err != nil {
		return nil, err
	}
	l := &listing{stack: &stack{dir: v.options.Dir}}
	for _, name := range slices.SortedFunc(maps.Keys(entries), tree.CompareNames) {
		l.entries = append(l.entries, entries[name])
		if old := tree.Find(v.files, name); old != nil {
			l.before = append(l.before, *old)
		}
	}
	return l, l.describeEntries(ctx)
}

// checkLimitsWith checks the tree against the upload limits, as it would be with the new or changed
// entries.
func (v *view) checkLimitsWith(entries map[string]bundle.Entry) error {
	var files, bytes int64
	for i := range v.files {
		if _, isChanged := entries[v.files[i].Name]; !isChanged && isFileOrLink(&v.files[i]) {
			files++
			bytes += v.files[i].Size
		}
	}
	for _, e := range entries {
		if e.Type == bundle.File {
			files++
			bytes += e.Size
		}
	}
	return v.options.checkLimits(files, bytes)
}

// hasPlaceForFile reports whether name was a regular file in the view, or is a new name in a
// directory that the view has.
func (v *view) hasPlaceForFile(name string) bool {
	if f := tree.Find(v.files, name); f != nil {
		return f.Type == tree.Regular
	}
	parent := tree.Find(v.files, path.Dir(name))
	return bundle.IsSafeName(name) && (path.Dir(name) == "." || (parent != nil && parent.Type == tree.Directory))
}

func (o *Options) statName(name string) (fs.FileInfo, error) {
	return os.Lstat(filepath.Join(o.Dir, filepath.FromSlash(name)))
}

// listAll lists the whole working tree, and selects the same files as an upload.
func (v *view) listAll(ctx context.Context) (*listing, error) {
	o := v.options
	top, err := v.options.statName(".")
	if err != nil {
		return nil, err
	}
	selection, err := bundle.WorkingTreeWith(ctx, o.Dir, bundle.Limits{}, bundle.TreeOptions{Include: o.Include, EmptyDirs: o.EmptyDirs, Stamps: true})
	if err != nil {
		return nil, err
	}
	if err := o.checkLimits(selection.Files(), selection.Bytes); err != nil {
		return nil, err
	}
	repositories, err := readRepositories(ctx, o.Dir, selection.Repositories)
	if err != nil {
		return nil, err
	}
	v.repositories = repositories
	v.topTime = top.ModTime().UnixNano()
	l := &listing{stack: &stack{dir: o.Dir, repositories: repositories}, entries: selection.Entries, before: v.files}
	l.isComplete, l.skipped, l.unlisted = true, selection.Skipped, v.unlisted
	return l, l.describeEntries(ctx)
}

// describeEntries fills l.files from l.entries. It reads only the files whose metadata cannot show
// whether they have changed.
func (l *listing) describeEntries(ctx context.Context) (err error) {
	l.root, err = os.OpenRoot(l.dir)
	if err != nil {
		return err
	}
	defer l.root.Close()
	if err := l.listFiles(ctx, l.entries); err != nil {
		return err
	}
	var doubtful []tree.File
	for old, f := range tree.Pair(l.before, l.files) {
		switch {
		case old == nil || f == nil || old.Type != tree.Regular || f.Type != tree.Regular:
		case f.Stamp != 0 && f.Stamp == old.Stamp:
			f.Size, f.Digest, f.Flags = old.Size, old.Digest, old.Flags
		default:
			doubtful = append(doubtful, *old)
		}
	}
	_, err = l.readUnknown(ctx, doubtful)
	return err
}

// isTransient reports whether err is temporary, because a file changed while it was being read. A retry
// may then succeed.
func isTransient(err error) bool { return errors.Is(err, bundle.ErrChanged) || tree.IsGone(err) }
