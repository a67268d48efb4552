package upload

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/bits"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/bootid"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// A job gets no file of the user's .git. It gets an export: a small repository that is built beside the state
// of the upload, from git's answers alone, and is brought up to date when those change.

// ErrNoRepository means that a directory has no .git that could be sent.
var ErrNoRepository = errors.New("it is not the top of a git repository")

// exportGit exports the repositories of a tree into dir, and lists the result. state is a text that is the same
// for equal states of the repositories. report is that of makeReport; nil leaves the last one, so that it need not be sent again.
func exportGit(ctx context.Context, dir string, repositories []repository, report []byte) (_ *bundle.Selection, state string, err error) {
	if len(repositories) == 0 || repositories[0].prefix != "" {
		return nil, "", ErrNoRepository
	}
	var prefixes []byte
	for _, r := range repositories {
		prefixes = fmt.Appendf(prefixes, "%q\n", r.prefix)
	}
	list := filepath.Join(filepath.Dir(dir), "repositories")
	if last, _ := os.ReadFile(list); !bytes.Equal(last, prefixes) {
		if err := errors.Join(os.RemoveAll(dir), os.WriteFile(list, prefixes, 0o600)); err != nil {
			return nil, "", err
		}
	}
	pins := map[string]string{} // by the submodules' prefixes
	for _, r := range repositories {
		x := &export{
			from: r.dir, to: filepath.Join(dir, filepath.FromSlash(r.prefix), ".git"), settings: r.formatSettings(),
			hasExcludesFile: r.hasExcludesFile, filters: r.filters, origins: r.origins, pinned: pins[r.prefix],
			noteFile: filepath.Join(filepath.Dir(dir), fmt.Sprintf("exported-%.8x", sha256.Sum256([]byte(r.prefix)))),
		}
		for _, other := range repositories {
			if below, isBelow := strings.CutPrefix(other.prefix, r.prefix); isBelow && below != "" {
				x.nested = append(x.nested, strings.TrimSuffix(below, "/"))
			}
		}
		note, err := x.updateExport(ctx)
		if err != nil {
			return nil, "", fmt.Errorf("prepare .git for the job: %w", err)
		}
		state += note.State
		for i, commit := range note.Pins {
			pins[r.prefix+x.nested[i]+"/"] = commit
		}
	}
	if report != nil {
		if err := writeIfChanged(filepath.Join(dir, filepath.FromSlash(layers.ReportName)), report); err != nil {
			return nil, "", err
		}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, "", err
	}
	defer root.Close()
	selection, err := bundle.AllWithStamps(root)
	return selection, state, err
}

// export is the copy of one repository.
type export struct {
	from, to string   // the working tree, and the copy's .git
	noteFile string   // says what the copy was made from
	nested   []string // the repositories in it
	settings string   // see repository.formatSettings
	filters  []string // see repository.filters
	origins  []string // see repository.origins
	pinned   string   // the commit that the outer repository's index has for it; "": none
	refs     *refs
	files    map[string][]byte // of the copy, apart from its packs

	hasExcludesFile bool
}

// exportVersion changes whenever the same repository gives another copy than in the release before.
const exportVersion = 2

// exportNote says what a copy was made from.
type exportNote struct {
	Version string   `json:"version"` // a digest of all that can be known without listing the index
	State   string   `json:"state"`   // a digest of the repository's state
	History string   `json:"history"` // a digest of the part of that which decides about commits and refs
	Pins    []string `json:"pins"`    // export.pinned for each of export.nested
	Files   int      `json:"files"`
	Boot    string   `json:"boot"`
}

func digestValues(values ...any) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(nil, values...)))
}

func (x *export) runGit(ctx context.Context, input []string, args ...string) (string, error) {
	return runGit(ctx, x.from, input, args...)
}

// updateExport does as little as the changes since the last time need.
func (x *export) updateExport(ctx context.Context) (note exportNote, err error) {
	if x.refs, err = x.readRefs(ctx); err != nil {
		return note, err
	}
	excludes := x.readExcludes(ctx)
	// git replaces its index as a whole, and ends it with a checksum, if with any.
	var indexVersion string
	if info, err := os.Stat(x.refs.indexFile); err == nil {
		indexVersion = fmt.Sprint(info.Size(), info.ModTime().UnixNano(), readTail(x.refs.indexFile, info.Size()))
	}
	// Most repositories have neither.
	shallow, _ := os.ReadFile(x.refs.shallowFile)
	attributes, _ := os.ReadFile(x.refs.attributesFile)
	note.Boot = digestValues(bootid.Read())
	note.History = digestValues(exportVersion, x.refs.listing, x.settings, x.filters, x.origins, x.pinned, string(shallow))
	note.Version = digestValues(note.History, excludes, string(attributes), indexVersion)
	var last exportNote
	text, _ := os.ReadFile(x.noteFile)
	if json.Unmarshal(text, &last) != nil || last.Boot != note.Boot || last.Files != x.countFiles() || len(last.Pins) != len(x.nested) {
		// A power cut, an interrupted weir, or a program that cleans caches may have left only a part of the copy.
		if err := os.RemoveAll(x.to); err != nil {
			return note, err
		}
		last = exportNote{}
	} else if last.Version == note.Version {
		return last, nil
	}
	index, err := x.listIndex(ctx)
	if err != nil {
		return note, err
	}
	note.Pins = x.listPins(index)
	note.State = digestValues(note.History, excludes, string(attributes), index)
	if note.State != last.State {
		x.files = map[string][]byte{"info/exclude": []byte(excludes), "info/attributes": attributes}
		x.addIndex(index)
		if err := removeIfThere(x.noteFile); err != nil {
			return note, err
		}
		if note.History == last.History && !x.hasTooManyPacks() {
			err = x.writeExport(ctx, layers.IndexDir, listIndexObjects(index))
		} else {
			err = x.writeWithHistory(ctx, index, strings.Fields(string(shallow)))
		}
		if err != nil {
			return note, err
		}
	}
	note.Files = x.countFiles()
	if text, err = json.Marshal(note); err != nil {
		return note, err
	}
	return note, os.WriteFile(x.noteFile, text, 0o600)
}

// reportName is the one file in a copy that is not made from the repository.
var reportName = path.Base(layers.ReportName)

// countFiles counts the files and directories of the copy.
func (x *export) countFiles() (count int) {
	_ = filepath.WalkDir(x.to, func(file string, _ fs.DirEntry, err error) error { // an error makes the count differ
		if filepath.Base(file) != reportName {
			count++
		}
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

const submoduleMode = "160000"

// listPins returns exportNote.Pins.
func (x *export) listPins(index []string) []string {
	pins := make([]string, len(x.nested))
	for _, entry := range index {
		about, name, _ := strings.Cut(entry, "\t")
		if !strings.HasPrefix(about[2:], submoduleMode) {
			continue
		}
		if i := slices.Index(x.nested, name); i >= 0 {
			pins[i] = strings.Fields(about)[2]
		}
	}
	return pins
}

func (x *export) addIndex(entries []string) {
	const entriesPerPart = 128
	parts := uint32(1) << bits.Len(uint(len(entries)/entriesPerPart))
	// A commit renews git's index, and builds watch for that. A worker writes the file when any part has changed.
	x.files[fmt.Sprintf("%s/head-%.16s", layers.IndexDir, digestValues(x.refs.describeHead()))] = nil
	for _, entry := range entries {
		_, name, _ := strings.Cut(entry, "\t")
		part := fmt.Sprint(layers.IndexDir, "/", crc32.ChecksumIEEE([]byte(name))%parts)
		x.files[part] = append(append(x.files[part], entry...), 0)
	}
}

// writeWithHistory brings all of the copy up to date.
func (x *export) writeWithHistory(ctx context.Context, index, shallow []string) error {
	h, err := x.selectHistory(ctx, shallow)
	if err != nil {
		return err
	}
	objects, isPartial, err := x.listHistoryObjects(ctx, h)
	if err == nil && x.hasTooManyPacks() {
		err = x.removeOldPacks()
	}
	if err != nil {
		return err
	}
	x.addRefs(h)
	x.addConfig()
	if isPartial {
		x.addMissingRemote()
	}
	return x.writeExport(ctx, ".", append(objects, listIndexObjects(index)...))
}

// writeExport adds x.files and some objects to the copy, and removes the other files in its directory replaced.
func (x *export) writeExport(ctx context.Context, replaced string, objects []string) error {
	for _, dir := range []string{packDir, "hooks", "refs/heads", "refs/tags"} {
		if err := os.MkdirAll(filepath.Join(x.to, dir), 0o700); err != nil {
			return err
		}
	}
	if err := x.removeOthers(replaced); err != nil {
		return err
	}
	for name, content := range x.files {
		if err := writeIfChanged(filepath.Join(x.to, filepath.FromSlash(name)), content); err != nil {
			return err
		}
	}
	return x.addObjects(ctx, objects)
}

// writeIfChanged does not touch a file that stays the same, so it need not be read again.
func writeIfChanged(file string, content []byte) error {
	if old, err := os.ReadFile(file); err == nil && bytes.Equal(old, content) {
		return nil
	}
	return errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, content, 0o600))
}

// removeOthers removes what a directory of the copy has from earlier states, such as the name of another branch.
func (x *export) removeOthers(top string) error {
	isWanted := map[string]bool{".": true, "hooks": true, "objects": true, "refs": true, "refs/heads": true, "refs/tags": true}
	for name := range x.files {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			isWanted[dir] = true
		}
	}
	return fs.WalkDir(os.DirFS(x.to), top, func(name string, d fs.DirEntry, err error) error {
		_, isFile := x.files[name]
		switch {
		case err != nil, d.IsDir() && isWanted[name], !d.IsDir() && isFile, name == reportName:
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
