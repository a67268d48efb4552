package upload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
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
	Skipped                []bundle.Skipped
	BackupDir              string // has what was replaced or deleted; "": nothing was

	newest    time.Time
	isPartial bool // a change was left out, and not in favour of the user's own
}

// WriteBack makes a job's changes to the directory that was uploaded. It trusts nothing in artifacts. No file gets
// a later time than newest. After an error, the result says what was done so far.
func (r *Result) WriteBack(ctx context.Context, job uint64, artifacts *bundle.Reader, newest time.Time) (*Applied, error) {
	w := &writeBack{Result: r, Applied: &Applied{newest: newest}, job: job, removed: map[[sha256.Size]byte]removedFile{}, isExecutable: map[string]bool{}}
	written, removed, err := readChanges(ctx, artifacts)
	if err != nil || len(written)+len(removed) == 0 {
		return w.Applied, err
	}
	if w.root, err = os.OpenRoot(r.dir); err != nil {
		return w.Applied, err
	}
	defer w.root.Close()
	if err := w.findBareSubmodules(ctx); err != nil {
		return w.Applied, err
	}
	names := append(slices.Sorted(maps.Keys(written)), removed...)
	if err := w.findIgnored(ctx, names); err != nil {
		return w.Applied, err
	}
	if err := w.checkWritable(names); err != nil {
		return w.Applied, err
	}
	for _, name := range slices.Backward(removed) { // first, since a file may take the place of a directory
		if _, isReplaced := written[name]; !isReplaced || w.wasDir(name) {
			if err := w.removeFile(ctx, name); err != nil {
				return w.Applied, fmt.Errorf("delete %q: %w", name, err)
			}
		}
	}
	slices.Reverse(w.Deleted)
	w.chooseTimes(written)
	isWanted := func(name string) bool { return written[strings.TrimPrefix(name, layers.ChangedFiles+"/")].Name == name }
	err = artifacts.ReadFiles(ctx, isWanted, func(e *bundle.Entry, content io.Reader) error { return w.writeFile(ctx, e, content) })
	for _, name := range slices.Sorted(maps.Keys(written)) { // links come last, so that no file can be written through one
		if e := written[name]; err == nil && e.Type == bundle.Symlink {
			err = w.writeFile(ctx, &e, nil)
		}
	}
	return w.Applied, cmp.Or(err, FindWorkspace(r.dir).rememberModes(ctx, w.isExecutable))
}

// readChanges returns the entries of the written files by their names in the tree, and the removed names.
func readChanges(ctx context.Context, artifacts *bundle.Reader) (written map[string]bundle.Entry, removed []string, err error) {
	entries, err := artifacts.Entries(ctx)
	if err != nil {
		return nil, nil, err
	}
	written = map[string]bundle.Entry{}
	for _, e := range entries {
		if name, isChange := strings.CutPrefix(e.Name, layers.ChangedFiles+"/"); isChange && (e.Type == bundle.File || e.Type == bundle.Symlink) {
			written[name] = e
		}
	}
	list := &pb.WorkspaceChanges{}
	err = artifacts.ReadFiles(ctx, func(name string) bool { return name == layers.ChangeList }, func(_ *bundle.Entry, content io.Reader) error {
		data, err := io.ReadAll(io.LimitReader(content, maxListBytes))
		return cmp.Or(err, proto.Unmarshal(data, list))
	})
	for _, name := range list.Removed {
		removed = append(removed, string(name))
	}
	return written, removed, err
}

type writeBack struct {
	*Result
	*Applied
	job             uint64
	root            *os.Root
	times           map[string]time.Time
	isBareSubmodule map[string]bool
	removed         map[[sha256.Size]byte]removedFile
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
	w.skipName(name, reason)
}

func (w *writeBack) adviseDownload() string {
	return fmt.Sprintf("; weir job download %d has the command's version in %s", w.job, layers.ChangedFiles)
}

func (w *writeBack) skipName(name, reason string) {
	w.Skipped = append(w.Skipped, bundle.Skipped{Name: name, Reason: reason})
}

// findSent returns a file as it was uploaded, or nil.
func (w *writeBack) findSent(name string) *tree.File {
	if f := tree.Find(w.files, name); f != nil && f.Type != 0 {
		return f
	}
	return nil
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
func (w *writeBack) findIgnored(ctx context.Context, names []string) error {
	asked := map[*repository][]string{}
	for _, name := range names {
		// git refuses to look behind a link. One that the job has replaced with a directory was not ignored.
		if r := findRepository(w.repositories, name); r != nil && w.findObstacle(name) == "" && !w.wasDir(name) {
			asked[r] = append(asked[r], "./"+name[len(r.prefix):]) // so that a colon is no magic
		}
	}
	w.isIgnored = map[string]bool{}
	for r, input := range asked {
		out, err := runGit(ctx, r.dir, input, "check-ignore", "-z", "--stdin")
		if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || exit.ExitCode() != 1) { // 1: there is none
			return err
		}
		for name := range strings.SplitSeq(out, "\x00") {
			w.isIgnored[r.prefix+strings.TrimPrefix(name, "./")] = true
		}
	}
	return nil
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
			probe := newTempName(dir)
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

// chooseTimes keeps the order in which the job has written the files, which make compares.
func (w *writeBack) chooseTimes(written map[string]bundle.Entry) {
	names := slices.SortedFunc(maps.Keys(written), func(a, b string) int { return written[b].ModTime.Compare(written[a].ModTime) })
	w.times = map[string]time.Time{}
	t := w.newest
	for i, name := range names {
		if i > 0 && !written[name].ModTime.Equal(written[names[i-1]].ModTime) {
			t = t.Add(-time.Microsecond)
		}
		w.times[name] = t
	}
}
