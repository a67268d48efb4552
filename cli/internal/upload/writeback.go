package upload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

const maxListBytes = 256 << 20

// Applied says what a write-back has done to the working tree.
type Applied struct {
	Changed, Made, Deleted []string
	MadeDirs               []string // those that are empty
	Skipped                []bundle.Skipped
	Unignored              []string // the user's files that git has stopped ignoring; uploads leave them out
	BackupDir              string   // has what was replaced or deleted; "": nothing was

	receipt     layers.Receipt
	newest      NewestTime
	times       map[string]time.Time // for the files that the job has written or touched
	isBackdated map[string]bool
	isTouched   map[string]bool
	isPartial   bool // a change was left out, and not in favour of the user's own
}

// WriteBack makes a job's changes to the directory that was uploaded. It trusts nothing in artifacts. The files get
// their times from newest. After an error, the result says what was done so far.
func (r *Result) WriteBack(ctx context.Context, job uint64, artifacts *bundle.Reader, newest NewestTime) (*Applied, error) {
	w := r.newWriteBack(job, newest)
	return w.Applied, w.applyAll(ctx, artifacts)
}

func (r *Result) newWriteBack(job uint64, newest NewestTime) *writeBack {
	return &writeBack{
		Result: r, Applied: &Applied{newest: newest, receipt: layers.Receipt{Job: job}}, job: job,
		skippedAs: map[tree.Digest]string{}, movedTo: map[string]string{},
		removed: map[tree.Digest]removedFile{}, isExecutable: map[string]bool{},
	}
}

func (w *writeBack) applyAll(ctx context.Context, artifacts *bundle.Reader) error {
	artifacts = artifacts.KeepingOnePiece() // the list shares it with files
	changes, list, err := readChanges(ctx, artifacts)
	if err != nil {
		return err
	}
	if w.root, err = os.OpenRoot(w.dir); err != nil {
		return err
	}
	defer w.root.Close()
	w.writer = &tree.Writer{Root: w.root, MakeBackupDir: func() (dir string, err error) {
		w.BackupDir, err = MakeBackupDir(ctx, w.job, w.dir)
		return w.BackupDir, err
	}}
	defer w.writer.Close()
	if err := w.findBareSubmodules(ctx); err != nil {
		return err
	}
	w.written = changes.written
	w.list = list
	for _, move := range list.IgnoredMoves {
		w.movedTo[string(move.OldName)] = string(move.NewName)
	}
	err = w.applyHoldingIgnored(ctx, artifacts, changes)
	if err == nil {
		w.makeDirs(list.MadeDirs)
		w.touchFiles(list.Touched)
	}
	slices.SortFunc(w.Deleted, tree.CompareNames)
	return cmp.Or(err, FindWorkspace(w.dir).rememberModes(ctx, w.isExecutable))
}

// applyByRules refuses the names that git ignores both before and after the other changes, which may include a .gitignore.
func (w *writeBack) applyByRules(ctx context.Context, artifacts *bundle.Reader, changes changeList) (err error) {
	names := changes.listNames()
	w.isIgnored, err = w.findIgnored(ctx, names)
	if err != nil {
		return err
	}
	if err := w.checkWritable(names); err != nil {
		return err
	}
	if slices.ContainsFunc(names, isRulesFile) {
		ignored := changes.selectNames(func(name string) bool { return w.isIgnored[name] })
		others := changes.selectNames(func(name string) bool { return !w.isIgnored[name] })
		if err := w.applyWrites(ctx, artifacts, others); err != nil {
			return err
		}
		if err := w.removeRules(ctx); err != nil {
			return err
		}
		w.isIgnored, err = w.findIgnored(ctx, ignored.listNames())
		if err != nil {
			return err
		}
		changes = ignored
	}
	if err := w.applyWrites(ctx, artifacts, changes); err != nil {
		return err
	}
	return w.applyRemovals(ctx)
}

func isRulesFile(name string) bool { return path.Base(name) == ".gitignore" }

// changeList is what a job has changed.
type changeList struct {
	written map[string]bundle.Entry // by their names in the tree
	removed []string
}

func (c changeList) listNames() []string {
	return append(slices.Sorted(maps.Keys(c.written)), c.removed...)
}

func (c changeList) selectNames(isWanted func(name string) bool) changeList {
	part := changeList{written: maps.Clone(c.written), removed: slices.Clone(c.removed)}
	maps.DeleteFunc(part.written, func(name string, _ bundle.Entry) bool { return !isWanted(name) })
	part.removed = slices.DeleteFunc(part.removed, func(name string) bool { return !isWanted(name) })
	return part
}

func readChanges(ctx context.Context, artifacts *bundle.Reader) (changeList, *pb.WorkspaceChanges, error) {
	c := changeList{written: map[string]bundle.Entry{}}
	entries, err := artifacts.Entries(ctx)
	if err != nil {
		return c, nil, err
	}
	for _, e := range entries {
		name, isChange := strings.CutPrefix(e.Name, layers.ChangedFiles+"/")
		if isChange && (e.Type == bundle.File || e.Type == bundle.Symlink) {
			c.written[name] = e
		}
	}
	list := &pb.WorkspaceChanges{}
	err = artifacts.ReadFiles(ctx, func(name string) bool { return name == layers.ChangeList }, func(_ *bundle.Entry, content io.Reader) error {
		data, err := io.ReadAll(io.LimitReader(content, maxListBytes))
		return cmp.Or(err, proto.Unmarshal(data, list))
	})
	for _, name := range list.Removed {
		c.removed = append(c.removed, string(name))
	}
	return c, list, err
}

type writeBack struct {
	*Result
	*Applied
	job             uint64
	isAtPrompt      bool                    // the job goes on
	written         map[string]bundle.Entry // by their names in the tree
	list            *pb.WorkspaceChanges
	root            *os.Root
	writer          *tree.Writer
	staged          []*stagedFile
	removals        []*tree.Change         // that wait until all files are written
	skippedAs       map[tree.Digest]string // a name under which some content has not arrived
	movedTo         map[string]string      // the ignored names of removed files
	isBareSubmodule map[string]bool
	removed         map[tree.Digest]removedFile
	isIgnored       map[string]bool
	isExecutable    map[string]bool // of the files with a new mode that git ignores
}

// removedFile is what a file keeps if the job has renamed it.
type removedFile struct {
	mode  fs.FileMode
	flags uint8
}

// refuseName leaves out a change that the tree must not get.
func (w *writeBack) refuseName(name, reason string) {
	w.isPartial = true
	sent := w.findSent(name)
	if w.unlisted[name] { // the worker would take it for a file of --include, and remove it before the next command
		sent = nil
	}
	w.receipt.AddRefusal(name, sent)
	w.skipName(name, reason)
}

func (w *writeBack) adviseDownload() string {
	if w.isAtPrompt {
		return "; the workspace keeps its version"
	}
	return fmt.Sprintf("; weir job download %d has the command's version in %s", w.job, layers.ChangedFiles)
}

func (w *writeBack) skipName(name, reason string) {
	w.Skipped = append(w.Skipped, bundle.Skipped{Name: name, Reason: reason})
}

func (w *writeBack) wasDir(name string) bool {
	sent := w.findSent(name)
	return sent != nil && sent.Type == tree.Directory
}

// findObstacle says why a name must not be written or deleted, whatever is there, or returns "".
func (w *writeBack) findObstacle(name string) string {
	if !bundle.IsSafeName(name) {
		return "it is in .git, or this system does not allow its name"
	}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if info, err := w.root.Lstat(dir); err == nil && info.Mode().Type() != fs.ModeDir {
			return fmt.Sprintf("%q is a link or a file here", dir)
		}
		if w.isBareSubmodule[dir] {
			return fmt.Sprintf("the submodule %q is not checked out here: run git submodule update --init", dir)
		}
	}
	return ""
}

// findBareSubmodules finds the submodules that are not checked out. git neither lists nor adds files there.
func (w *writeBack) findBareSubmodules(ctx context.Context) error {
	w.isBareSubmodule = map[string]bool{}
	for _, r := range w.repositories {
		err := r.walkIndex(ctx, func(mode, name string) {
			if mode == "160000" {
				w.isBareSubmodule[name] = findRepository(w.repositories, name+"/").prefix == r.prefix
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// findIgnored asks git which of some names it would not add: those of --include, unless the worker errs.
func (w *writeBack) findIgnored(ctx context.Context, names []string) (map[string]bool, error) {
	asked, isIgnored := map[*repository][]string{}, map[string]bool{}
	for _, name := range names {
		isIgnored[name] = w.unlisted[name] && !w.wasDir(name) // the job has got it earlier, and it is ignored or held by now
		// git refuses to look behind a link. One that the job has replaced with a directory was not ignored.
		r := findRepository(w.repositories, name)
		if r != nil && w.findObstacle(name) == "" && !w.wasDir(name) {
			asked[r] = append(asked[r], name[len(r.prefix):])
		}
	}
	for r, names := range asked {
		found, err := tree.FindIgnored(ctx, r.dir, names)
		if err != nil {
			return nil, err
		}
		for name := range found {
			isIgnored[r.prefix+name] = true
		}
	}
	return isIgnored, nil
}

// checkWritable fails if one of the names is in a directory that the user may not change. A write-back that stopped
// there could leave a moved file in neither place.
func (w *writeBack) checkWritable(names []string) error {
	isChecked := map[string]bool{}
	for _, name := range names {
		if isChecked[path.Dir(name)] || w.isIgnored[name] || w.findObstacle(name) != "" {
			continue
		}
		for dir := path.Dir(name); !isChecked[dir]; dir = path.Dir(dir) { // up to one that exists
			isChecked[dir] = true
			probe := path.Join(dir, tree.NewTempName())
			err := w.root.Mkdir(probe, 0o700)
			if errors.Is(err, fs.ErrPermission) {
				return fmt.Errorf("nothing was changed, since you may not write to the directory %q", dir)
			} else if err == nil {
				_ = w.root.Remove(probe) // git passes over an empty directory
				break
			}
		}
	}
	return nil
}

// makeDirs makes the directories that the job has left empty.
func (w *writeBack) makeDirs(names [][]byte) {
	for _, listed := range names {
		name := string(listed)
		if reason := w.findObstacle(name); reason != "" {
			w.skipName(name, reason)
			continue
		}
		if info, err := w.root.Lstat(name); err == nil {
			if !info.IsDir() {
				w.skipName(name, "the command has made a directory, but it is a link or a file here")
			}
			continue
		}
		if err := w.root.MkdirAll(name, 0o777); err != nil {
			w.skipName(name, err.Error())
			continue
		}
		w.MadeDirs = append(w.MadeDirs, name)
	}
}
