package upload

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/bits"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/bootid"
	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/gitcmd"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// A job gets no file of the user's .git. It gets an export: a small repository that is built beside the state
// of the upload, from git's answers alone, and is brought up to date when those change.

// sendGit exports the repositories of a tree, and sends what has changed. It returns a text that is the same
// for equal states of the repositories. report is that of makeReport, or nil.
func sendGit(ctx context.Context, s *stack, top string, repositories []repository, report []byte) (state string, err error) {
	if len(repositories) == 0 || repositories[0].prefix != "" {
		return "", fmt.Errorf("%s is not the top of a git repository: upload that, or leave out --include-git", top)
	}
	var prefixes []byte
	for _, r := range repositories {
		prefixes = fmt.Appendf(prefixes, "%q\n", r.prefix)
	}
	list := filepath.Join(filepath.Dir(s.dir), "repositories")
	if last, _ := os.ReadFile(list); !bytes.Equal(last, prefixes) {
		if err := errors.Join(os.RemoveAll(s.dir), os.WriteFile(list, prefixes, 0o600)); err != nil {
			return "", err
		}
	}
	for _, r := range repositories {
		x := &export{
			from: r.dir, to: filepath.Join(s.dir, filepath.FromSlash(r.prefix), ".git"), settings: r.formatSettings(),
			hasExcludesFile: r.hasExcludesFile,
			noteFile:        filepath.Join(filepath.Dir(s.dir), fmt.Sprintf("exported-%.8x", sha256.Sum256([]byte(r.prefix)))),
		}
		if r.prefix == "" {
			x.report = report
		}
		for _, other := range repositories {
			if below, isBelow := strings.CutPrefix(other.prefix, r.prefix); isBelow && below != "" {
				x.nested = append(x.nested, strings.TrimSuffix(below, "/"))
			}
		}
		one, err := x.updateExport(ctx)
		if err != nil {
			return "", fmt.Errorf("prepare .git for the job: %w", err)
		}
		state += one
	}
	root, err := os.OpenRoot(s.dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	selection, err := bundle.AllWithStamps(root)
	if err != nil {
		return "", err
	}
	return state, s.sendChanges(ctx, selection.Entries)
}

// export is the copy of one repository.
type export struct {
	from, to string   // the working tree, and the copy's .git
	noteFile string   // says what the copy was made from
	nested   []string // the repositories in it
	settings string   // see repository.formatSettings
	report   []byte   // nil: it has none
	refs     *refs
	files    map[string][]byte // of the copy, apart from its packs

	hasExcludesFile bool
}

func (x *export) runGit(ctx context.Context, input []string, args ...string) (string, error) {
	return runGit(ctx, x.from, input, args...)
}

// updateExport returns a digest of the repository's state.
func (x *export) updateExport(ctx context.Context) (state string, err error) {
	if x.refs, err = x.readRefs(ctx); err != nil {
		return "", err
	}
	excludes := x.readExcludes(ctx)
	// git replaces its index as a whole, and ends it with a checksum, if with any.
	var indexVersion string
	if info, err := os.Stat(x.refs.indexFile); err == nil {
		indexVersion = fmt.Sprint(info.Size(), info.ModTime().UnixNano(), readTail(x.refs.indexFile, info.Size()))
	}
	shallow, _ := os.ReadFile(x.refs.shallowFile) // most repositories have none
	version := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, x.refs.listing, x.settings, excludes, indexVersion, shallow, string(x.report))))
	var lastVersion, lastState, lastBoot string
	var lastFiles int
	note, _ := os.ReadFile(x.noteFile)
	_, err = fmt.Sscan(string(note), &lastVersion, &lastState, &lastFiles, &lastBoot)
	boot := fmt.Sprintf("%.8x", sha256.Sum256([]byte(bootid.Read())))
	if err != nil || lastBoot != boot || lastFiles != x.countFiles() {
		// A power cut, an interrupted weir, or a program that cleans caches may have left only a part of the copy.
		if err := os.RemoveAll(x.to); err != nil {
			return "", err
		}
		lastState = ""
	} else if lastVersion == version {
		return lastState, nil
	}
	index, err := x.listIndex(ctx)
	if err != nil {
		return "", err
	}
	state = fmt.Sprintf("%x", sha256.Sum256(append(fmt.Append(nil, x.refs.listing, x.settings, excludes, index, shallow), x.report...)))
	if state != lastState {
		x.files = map[string][]byte{"info/exclude": []byte(excludes)}
		if x.report != nil {
			x.files[path.Base(layers.ReportName)] = x.report
		}
		x.addIndex(index)
		if err := cmp.Or(removeIfThere(x.noteFile), x.writeExport(ctx, index, strings.Fields(string(shallow)))); err != nil {
			return "", err
		}
	}
	return state, os.WriteFile(x.noteFile, fmt.Appendln(nil, version, state, x.countFiles(), boot), 0o600)
}

// countFiles counts the files and directories of the copy.
func (x *export) countFiles() (count int) {
	_ = filepath.WalkDir(x.to, func(_ string, _ fs.DirEntry, err error) error { // an error makes the count differ
		count++
		return err
	})
	return count
}

func removeIfThere(file string) error {
	if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func readTail(file string, size int64) (tail [sha256.Size]byte) {
	if f, err := os.Open(file); err == nil {
		defer f.Close()
		_, _ = f.ReadAt(tail[:], max(0, size-sha256.Size)) // size and time still tell
	}
	return tail
}

// readExcludes returns the user's own ignore patterns, which decide what git status shows, and what comes back.
func (x *export) readExcludes(ctx context.Context) string {
	var global string
	if x.hasExcludesFile {
		out, _ := x.runGit(ctx, nil, "config", "--type=path", "--get", "core.excludesFile") // the listing has reported a wrong one
		global = strings.TrimSuffix(out, "\n")
	}
	if global == "" {
		home, _ := os.UserHomeDir()
		global = filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config")), "git", "ignore")
	}
	var patterns strings.Builder
	for _, file := range []string{x.makeAbsolute(global), x.refs.excludeFile} {
		text, _ := os.ReadFile(file) // both are optional
		for line := range strings.Lines(string(text)) {
			if line[0] != '#' {
				patterns.WriteString(strings.TrimSuffix(line, "\n") + "\n")
			}
		}
	}
	return patterns.String()
}

func (x *export) makeAbsolute(file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(x.from, file)
}

// listIndex returns the entries of the index, as layers.IndexDir describes them.
func (x *export) listIndex(ctx context.Context) ([]string, error) {
	out, err := x.runGit(ctx, nil, "ls-files", "-z", "--stage", "-v")
	if err != nil || out == "" {
		return nil, err
	}
	entries := strings.Split(strings.TrimSuffix(out, "\x00"), "\x00")
	if !strings.Contains(out, " e69de29bb2d1d6434b8b") && !strings.Contains(out, " 473a0f4c3be8a93681a2") { // the empty blob
		return entries, nil
	}
	out, err = x.runGit(ctx, nil, "diff-files", "-z", "--name-only", "--diff-filter=A", "--ignore-submodules")
	isIntended := map[string]bool{}
	for name := range strings.SplitSeq(out, "\x00") {
		isIntended[name] = true
	}
	for i, entry := range entries {
		if _, name, _ := strings.Cut(entry, "\t"); isIntended[name] {
			entries[i] = "N" + entry[1:]
		}
	}
	return entries, err
}

func (x *export) addIndex(entries []string) {
	const entriesPerPart = 128
	parts := uint32(1) << bits.Len(uint(len(entries)/entriesPerPart))
	x.files[layers.IndexDir+"/0"] = nil
	for _, entry := range entries {
		_, name, _ := strings.Cut(entry, "\t")
		part := fmt.Sprint(layers.IndexDir, "/", crc32.ChecksumIEEE([]byte(name))%parts)
		x.files[part] = append(append(x.files[part], entry...), 0)
	}
}

// writeExport brings the copy up to date. Files that stay the same are not touched, so they need not be read again.
func (x *export) writeExport(ctx context.Context, index, shallow []string) error {
	h, err := x.selectHistory(ctx, shallow)
	if err != nil {
		return err
	}
	x.addRefs(h)
	for _, dir := range []string{packDir, "refs/heads", "refs/tags"} {
		if err := os.MkdirAll(filepath.Join(x.to, dir), 0o700); err != nil {
			return err
		}
	}
	if err := x.removeOthers(); err != nil {
		return err
	}
	for name, content := range x.files {
		file := filepath.Join(x.to, filepath.FromSlash(name))
		if old, err := os.ReadFile(file); err == nil && bytes.Equal(old, content) {
			continue
		}
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, content, 0o600)); err != nil {
			return err
		}
	}
	return x.addObjects(ctx, h, index)
}

// removeOthers removes what the copy has from earlier states, such as the name of another branch.
func (x *export) removeOthers() error {
	isWanted := map[string]bool{".": true, "objects": true, "refs": true, "refs/heads": true, "refs/tags": true}
	for name := range x.files {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			isWanted[dir] = true
		}
	}
	return fs.WalkDir(os.DirFS(x.to), ".", func(name string, d fs.DirEntry, err error) error {
		_, isFile := x.files[name]
		switch {
		case err != nil, d.IsDir() && isWanted[name], !d.IsDir() && isFile:
			return err
		case name != packDir:
			err = os.RemoveAll(filepath.Join(x.to, filepath.FromSlash(name)))
		}
		if err == nil && d.IsDir() {
			return fs.SkipDir
		}
		return err
	})
}

const (
	packDir = "objects/pack"
	// maxPacks is the number at which the small packs are made again, without what is no longer needed.
	maxPacks = 32
)

// addObjects adds one pack with the objects that the copy lacks.
func (x *export) addObjects(ctx context.Context, h *history, index []string) error {
	needed := slices.Concat(h.commits, h.tagObjects)
	if len(h.snapshots) > 0 {
		// In a partial clone, this fetches nothing.
		out, err := x.runGit(ctx, h.snapshots, "rev-list", "--objects", "--no-walk", "--no-object-names", "--missing=allow-promisor", "--stdin")
		if err != nil {
			return err
		}
		needed = append(needed, strings.Fields(out)...)
	}
	for _, entry := range index {
		if fields := strings.SplitN(entry, " ", 4); !strings.EqualFold(fields[0], "S") && fields[1] != "160000" { // not sparse, and no submodule
			needed = append(needed, fields[2])
		}
	}
	slices.Sort(needed)
	if err := x.removeOldPacks(); err != nil || len(needed) == 0 {
		return err
	}
	out, err := x.runGit(ctx, slices.Compact(needed), "--git-dir="+x.to, "cat-file", "--buffer", "--batch-check=%(objectname)")
	var missing []string
	for line := range strings.Lines(out) {
		if id, isMissing := strings.CutSuffix(line, " missing\n"); isMissing {
			missing = append(missing, id)
		}
	}
	if err != nil || len(missing) == 0 {
		return err
	}
	return x.copyObjects(ctx, missing)
}

// copyObjects goes by way of a scratch file, so that git writes nothing into the user's repository.
func (x *export) copyObjects(ctx context.Context, ids []string) error {
	pack, err := fsutil.CreateNameless(filepath.Dir(x.noteFile), "pack-")
	if err != nil {
		return err
	}
	defer pack.Close()
	var message strings.Builder
	write := gitcmd.New(ctx, x.from, "--no-replace-objects", "pack-objects", "--quiet", "--stdout", "--window=0", "--delta-base-offset")
	write.Stdin, write.Stdout, write.Stderr = strings.NewReader(strings.Join(ids, "\n")+"\n"), pack, &message
	read := gitcmd.New(ctx, x.from, "-c", "pack.writeReverseIndex=false", "--git-dir="+x.to, "index-pack", "--stdin")
	read.Stdin, read.Stderr = pack, &message
	if err = write.Run(); err == nil {
		_, err = pack.Seek(0, io.SeekStart)
	}
	if err == nil {
		err = read.Run()
	}
	if err != nil {
		return fmt.Errorf("copy git's objects: %w: %s", err, strings.TrimSpace(message.String()))
	}
	return nil
}

// removeOldPacks does nothing unless there are too many packs. Then it removes all but the largest, and that too if
// the others have outgrown it.
func (x *export) removeOldPacks() error {
	dir := filepath.Join(x.to, packDir)
	entries, err := os.ReadDir(dir)
	if len(entries) < 2*maxPacks { // each has an index
		return err
	}
	var keep string
	var largest, total int64
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			total += info.Size()
			if info.Size() > largest {
				keep, largest = strings.TrimSuffix(e.Name(), path.Ext(e.Name())), info.Size()
			}
		}
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), keep) || total > 3*largest {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}
