package sendrule

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
)

// WrittenFile is the file in a repository's git directory that lists untracked files that weir has written, so that
// an Examiner knows their Origin. Each record is a digest in hexadecimal, a space, a name and a zero byte. The records
// after sourcesHeading are of WrittenAsSource. The file is not in the user's cache, because a CI step may have no home.
const WrittenFile = "weir-written"

// sourcesHeading is a record without a digest. Release 0.13.0 skips it, and so takes all files for Written.
const sourcesHeading = "sources"

// writtenRecord is what WrittenFile says about a name.
type writtenRecord struct {
	digest tree.Digest
	origin Origin
}

// RecordWritten adds files that have just come from a job to the WrittenFile of their repositories. The names are
// relative to dir. Outside CI it records only private files, since the origin of others decides nothing there.
func RecordWritten(ctx context.Context, dir string, origins map[string]Origin, isInCI bool) error {
	index := newWrittenIndex(dir)
	byRepository := map[string]map[string]Origin{} // by the repository's root, and the name in it
	for name, origin := range origins {
		if !isInCI && !index.changesAnswerAtDesk(name, origin) {
			continue
		}
		repoRoot, inRepository := index.locateFile(name)
		if byRepository[repoRoot] == nil {
			byRepository[repoRoot] = map[string]Origin{}
		}
		byRepository[repoRoot][inRepository] = origin
	}
	delete(byRepository, "") // these files are in no repository
	for repoRoot, origins := range byRepository {
		if err := updateWritten(ctx, repoRoot, origins, isInCI); err != nil {
			return err
		}
	}
	return nil
}

// updateWritten also drops the records of files that are no longer untracked.
func updateWritten(ctx context.Context, repoRoot string, origins map[string]Origin, isInCI bool) error {
	file := filepath.Join(gitcmd.FindGitDir(repoRoot), WrittenFile)
	unlock, err := osfile.Lock(ctx, file+".in-use", osfile.Exclusive, func() error { return nil })
	if err != nil {
		return err
	}
	defer unlock()
	listUntracked := tree.ListUntracked
	if outerRoot, _ := gitcmd.FindRootAndPrefix(filepath.Dir(repoRoot)); isInCI && outerRoot != "" {
		listUntracked = tree.ListUnignored // see Facts.IsInUntrackedRepository
	}
	untracked, err := listUntracked(ctx, repoRoot)
	if err != nil {
		return err
	}
	earlier, err := readWritten(repoRoot)
	if err != nil {
		return err
	}
	texts := map[Origin][]byte{}
	for _, name := range untracked {
		record, isKnown := earlier[name]
		if origin, isNew := origins[name]; isNew {
			record.origin = origin
			record.digest, err = digestLocal(repoRoot, name)
			isKnown = err == nil
		}
		if isKnown {
			texts[record.origin] = fmt.Appendf(texts[record.origin], "%x %s\x00", record.digest[:], name)
		}
	}
	text := slices.Concat(texts[Written], []byte(sourcesHeading+"\x00"), texts[WrittenAsSource])
	if len(text) > osfile.MaxListBytes {
		return fmt.Errorf("%s would exceed its limit of %d MiB", file, osfile.MaxListBytes>>20)
	}
	return osfile.WriteFile(file, text, 0o644, osfile.SoleWriter)
}

// readWritten returns the records in a repository's WrittenFile, by name.
func readWritten(repoRoot string) (map[string]writtenRecord, error) {
	records := map[string]writtenRecord{}
	text, err := osfile.ReadAtMost(filepath.Join(gitcmd.FindGitDir(repoRoot), WrittenFile), osfile.MaxListBytes)
	if errors.Is(err, osfile.ErrTooLarge) { // after other errors, as if the file is missing, weir has written nothing
		return records, fmt.Errorf("%w; delete it, and name with --include the untracked files that the job needs", err)
	}
	origin := Written
	for record := range strings.SplitSeq(string(text), "\x00") {
		if record == sourcesHeading {
			origin = WrittenAsSource
		}
		digits, name, _ := strings.Cut(record, " ")
		if digest, err := hex.DecodeString(digits); err == nil && len(digest) == len(tree.Digest{}) {
			records[name] = writtenRecord{tree.Digest(digest), origin}
		}
	}
	return records, nil
}

// writtenIndex looks up the files of one directory in the WrittenFile of their repositories.
type writtenIndex struct {
	dir     string
	places  map[string]place                    // by a file's parent directory
	records map[string]map[string]writtenRecord // by the repository's root, and the name in it
	err     error                               // the first error of readWritten
}

type place struct{ repoRoot, prefix string }

func newWrittenIndex(dir string) *writtenIndex {
	return &writtenIndex{dir: dir, places: map[string]place{}, records: map[string]map[string]writtenRecord{}}
}

// locateFile returns the root of a file's repository, or "" if it is in none, and the file's name there.
func (w *writtenIndex) locateFile(name string) (repoRoot, inRepository string) {
	parent, base := filepath.Split(filepath.Join(w.dir, filepath.FromSlash(name)))
	p, isKnown := w.places[parent]
	if !isKnown {
		p.repoRoot, p.prefix = gitcmd.FindRootAndPrefix(parent)
		w.places[parent] = p
	}
	return p.repoRoot, p.prefix + base
}

func (w *writtenIndex) findOrigin(name string) Origin {
	repoRoot, inRepository := w.locateFile(name)
	if repoRoot != "" && w.records[repoRoot] == nil {
		records, err := readWritten(repoRoot)
		w.records[repoRoot] = records
		w.err = cmp.Or(w.err, err)
	}
	record, isKnown := w.records[repoRoot][inRepository]
	if !isKnown {
		return NotWritten
	}
	if now, err := digestLocal(repoRoot, inRepository); err != nil || now != record.digest {
		return NotWritten
	}
	return record.origin
}

// changesAnswerAtDesk reports whether a new record would clear the doubt about a private file, or bring it back.
func (w *writtenIndex) changesAnswerAtDesk(name string, origin Origin) bool {
	info, err := os.Lstat(filepath.Join(w.dir, filepath.FromSlash(name)))
	if err != nil || !isPrivate(info) {
		return false
	}
	return origin == WrittenAsSource || w.findOrigin(name) == WrittenAsSource
}

// digestLocal returns the digest of a file's content, or of a link's target.
func digestLocal(dir, name string) (tree.Digest, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return tree.Digest{}, err
	}
	defer root.Close()
	cursor := tree.NewCursor(root)
	defer cursor.Close()
	f, _, err := cursor.Describe(name)
	return f.Digest, err
}
