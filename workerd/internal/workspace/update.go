package workspace

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/filetimes"
)

// ErrOtherFiles means that the layers do not make the directory that the client has described.
var ErrOtherFiles = errors.New("its layers do not add up to the client's files: run the command again, and report this if it stays")

// Update is a directory on its way from one record to the next.
type Update struct {
	*Record              // the next
	Written, Bytes int64 // files and links

	last    *Record
	request *pb.Workspace
	written map[string]bool
	touched map[string]bool // equal, but with another time on the client
	// overwritten is the latest time of a file that has got other content of the same size.
	overwritten int64
	redated     []*tree.File
	hasNewIndex bool
	undoesRules bool // the last job has written ignore rules that the user does not have
	startedAt   int64
}

// Apply makes the directory at root, which last describes, equal to a tree. Files that are in neither stay.
// owner and request may be nil. After an error the directory is of no use.
func Apply(ctx context.Context, root *os.Root, last *Record, upload *layers.Tree, request *pb.Workspace, owner *bundle.Owner) (*Update, error) {
	u := &Update{Record: &Record{State: last.State, files: upload.Files}, last: last, request: request, written: map[string]bool{}, touched: map[string]bool{}}
	u.Layers = upload.Layers
	if err := u.digestDoubtful(ctx, upload); err != nil {
		return nil, err
	}
	gone, undecided := u.compareFiles()
	if err := cmp.Or(u.removeFiles(root, gone), u.makeWay(root)); err != nil {
		return nil, err
	}
	if err := u.checkNames(root); err != nil {
		return nil, err
	}
	for i, reader := range upload.Readers {
		if err := u.writeLayer(ctx, root, uint8(i), reader, owner); err != nil {
			return nil, err
		}
	}
	if layers.Digest(u.files) != upload.Digest {
		return nil, ErrOtherFiles
	}
	// An output that the user has told git to ignore was not deleted.
	rules := ruleFinder{root: root, files: u.files, byDir: map[string]*ignoreRules{}}
	undecided = slices.DeleteFunc(undecided, func(f *tree.File) bool {
		return f.Type != tree.Directory && rules.findRules(path.Dir(f.Name)).isIgnored(f.Name, false)
	})
	if err := u.removeFiles(root, undecided); err != nil {
		return nil, err
	}
	u.last = &Record{State: last.State} // its list may be large
	if err := u.removeLeftovers(root, slices.Concat(gone, undecided), rules); err != nil || !u.undoesRules || !u.HasLostChanges() {
		return u, err
	}
	return u, u.removeUncovered(root)
}

// removeUncovered removes the files that only the last job's own ignore rules have hidden. They would pass for the
// next job's work. Call it only if all sources count as changed, since a stamp may stand for those files.
func (u *Update) removeUncovered(root *os.Root) error {
	for hasNewRules := true; hasNewRules; {
		s := &scanner{root: root}
		if err := s.scanTree(u.files); err != nil {
			return err
		}
		hasNewRules = false
		for _, e := range s.changes.Written {
			if u.Has(e.Name) {
				continue
			}
			if err := root.Remove(e.Name); err != nil {
				return err
			}
			hasNewRules = hasNewRules || hasIgnoreRules(e.Name)
		}
	}
	return nil
}

// removeLeftovers clears the directories that the user has removed or renamed of all that is no longer ignored, as when
// they had their own .gitignore. It would otherwise pass for the job's work, and appear in the user's tree.
func (u *Update) removeLeftovers(root *os.Root, gone []*tree.File, rules ruleFinder) error {
	for _, f := range gone {
		parent := path.Dir(f.Name)
		if f.Type != tree.Directory || u.isReplaced(f.Name) || parent != "." && tree.Find(u.files, parent) == nil || tree.IsInGit(f.Name) {
			continue
		}
		var dirs []string
		err := fs.WalkDir(root.FS(), f.Name, func(name string, d fs.DirEntry, err error) error {
			if err != nil { // most such directories are gone
				return nil
			}
			switch isIgnored := rules.findRules(path.Dir(name)).isIgnored(name, d.IsDir()); {
			case d.IsDir() && isIgnored:
				return fs.SkipDir
			case d.IsDir():
				dirs = append(dirs, name)
			case !isIgnored:
				return root.Remove(name)
			}
			return nil
		})
		if err != nil {
			return err
		}
		for _, dir := range slices.Backward(dirs) {
			_ = root.Remove(dir) // it stays while it has ignored files
		}
	}
	return nil
}

// IsCold reports whether the directory was empty.
func (u *Update) IsCold() bool { return u.last.Ended == 0 }

// digestDoubtful finds the digests of the files that may be on disk already. If such a file comes from the
// same layer as before, it is; otherwise only its content can tell.
func (u *Update) digestDoubtful(ctx context.Context, upload *layers.Tree) error {
	doubtful := make([]map[string]*tree.File, len(upload.Readers))
	for old, f := range tree.Pair(u.last.files, u.files) {
		switch {
		case old == nil || f == nil || old.Type != tree.Regular || f.Type != tree.Regular || old.Size != f.Size:
		case int(old.Layer) < len(u.last.Layers) && u.last.Layers[old.Layer] == u.Layers[f.Layer]:
			f.Digest = old.Digest
		case doubtful[f.Layer] == nil:
			doubtful[f.Layer] = map[string]*tree.File{f.Name: f}
		default:
			doubtful[f.Layer][f.Name] = f
		}
	}
	buffer := make([]byte, 64<<10)
	for i, files := range doubtful {
		if files == nil {
			continue
		}
		err := upload.Readers[i].ReadFiles(ctx, func(name string) bool { return files[name] != nil }, func(e *bundle.Entry, content io.Reader) error {
			sum := sha256.New()
			_, err := io.CopyBuffer(sum, content, buffer)
			sum.Sum(files[e.Name].Digest[:0])
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// compareFiles decides what to write. It returns what to remove first, and what only the new ignore rules can decide.
func (u *Update) compareFiles() (gone, undecided []*tree.File) {
	hasNewRules := false
	for old, f := range tree.Pair(u.last.files, u.files) {
		if f != nil && old != nil && f.HasSameContent(old) {
			hasNewRules = hasNewRules || old.Flags&isEcho != 0 && path.Base(f.Name) == ".gitignore"
			f.Stamp, f.GitID, f.Flags = old.Stamp, old.GitID, old.Flags&^isEcho
			isWriteBack := old.Flags&isEcho != 0 && f.Time <= u.request.GetWrittenBackNs()
			if f.Type == tree.Regular && f.Time != old.Time && !isWriteBack {
				u.touched[f.Name] = true
			}
			continue
		}
		if old != nil && (f == nil || f.Type != old.Type) {
			gone = append(gone, old)
			if parent := tree.Find(u.files, path.Dir(old.Name)); parent != nil { // it may stay, unrecorded
				parent.Flags &^= isComplete
			}
		}
		if f != nil {
			u.written[f.Name] = true
			hasNewRules = hasNewRules || hasIgnoreRules(f.Name)
		}
		u.undoesRules = u.undoesRules || old != nil && old.Flags&isEcho != 0 && hasIgnoreRules(old.Name)
		if changed := cmp.Or(f, old); path.Base(path.Dir(changed.Name)) == layers.IndexDir && tree.IsInGit(changed.Name) {
			u.hasNewIndex = true
		}
	}
	if !hasNewRules {
		return gone, nil
	}
	gone = slices.DeleteFunc(gone, func(f *tree.File) bool {
		if f.Flags&isOutput == 0 && f.Type != tree.Directory || tree.IsInGit(f.Name) || u.isReplaced(f.Name) {
			return false
		}
		undecided = append(undecided, f)
		return true
	})
	return gone, undecided
}

func hasIgnoreRules(name string) bool {
	return path.Base(name) == ".gitignore" || strings.HasSuffix(name, ".git/info/exclude")
}

// isReplaced reports whether the upload has something else in place of a name, or of a directory above it.
func (u *Update) isReplaced(name string) bool {
	for above := name; above != "."; above = path.Dir(above) {
		if f := tree.Find(u.files, above); f != nil {
			return above == name || f.Type != tree.Directory
		}
	}
	return false
}

// removeFiles removes what has left the upload. As with git, a directory stays while it has ignored files.
func (u *Update) removeFiles(root *os.Root, gone []*tree.File) error {
	for _, f := range slices.Backward(gone) {
		remove := root.Remove
		if path.Base(f.Name) == ".git" {
			remove = root.RemoveAll
		} else if f.Type == tree.Directory && tree.Find(u.last.files, f.Name+"/.git") == nil {
			_ = root.RemoveAll(f.Name + "/.git") // of a clone that a job has made; most directories have none
		}
		if err := remove(f.Name); err != nil && f.Type != tree.Directory && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// makeWay removes the directories that stand where a new file belongs.
func (u *Update) makeWay(root *os.Root) error {
	if u.IsCold() {
		return nil
	}
	disk := statter{root: root}
	defer disk.close()
	for i := range u.files {
		f := &u.files[i]
		if !u.written[f.Name] || f.Type == tree.Directory {
			continue
		}
		if stat, err := disk.statName(f.Name); err == nil && stat.Mode.IsDir() {
			if err := root.RemoveAll(f.Name); err != nil {
				return err
			}
		} else if err == nil && stat.Size == f.Size && !tree.IsInGit(f.Name) {
			u.overwritten = max(u.overwritten, stat.Modified)
		}
	}
	return nil
}

// checkNames refuses names of different layers that this file system takes for the same. Linux tells all apart.
func (u *Update) checkNames(root *os.Root) error {
	if runtime.GOOS == "linux" || len(u.written) == 0 {
		return nil
	}
	entries := make([]bundle.Entry, len(u.files))
	for i, f := range u.files {
		entries[i] = bundle.Entry{Name: f.Name, Type: bundle.Type(f.Type)}
	}
	return bundle.CheckNames(root, entries)
}

func (u *Update) writeLayer(ctx context.Context, root *os.Root, layer uint8, reader *bundle.Reader, owner *bundle.Owner) error {
	wanted := map[string]*tree.File{}
	for i := range u.files {
		if f := &u.files[i]; f.Layer == layer && u.written[f.Name] {
			wanted[f.Name] = f
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	unpacked, err := reader.Unpack(ctx, root, bundle.UnpackOptions{
		KeepOutsideLinks: true, Owner: owner,
		Only:     func(name string) bool { return wanted[name] != nil },
		Digested: func(name string, sum [sha256.Size]byte) { wanted[name].Digest = sum },
	})
	if err == nil {
		u.Written, u.Bytes = u.Written+unpacked.Files, u.Bytes+unpacked.Bytes
	}
	return err
}

// BeginJob is the last step before the job runs, after the sources have their times. It writes git's index, and
// notes how the files are now. isReowned means that all of them have changed their owner.
func (u *Update) BeginJob(ctx context.Context, root *os.Root, clockDir string, owner *bundle.Owner, isReowned bool) error {
	if err := u.writeIndexes(root, owner, isReowned); err != nil || u.request == nil {
		return err
	}
	disk := statter{root: root}
	defer disk.close()
	for i := range u.files {
		if f := &u.files[i]; f.Type != tree.Directory && (f.Stamp == 0 || isReowned) {
			stat, err := disk.statName(f.Name)
			if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
				return err
			}
			f.Stamp = stampOf(stat)
		}
	}
	now, err := filetimes.Now(clockDir)
	if err == nil {
		u.startedAt, err = filetimes.AwaitTime(ctx, clockDir, now+1) // the clock's next tick, so that every write shows
	}
	u.written, u.touched, u.redated = nil, nil, nil // they may be large
	return err
}
