package sendrule

import (
	"context"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
)

// WrittenFile is the file in a repository's git directory that lists the untracked files that weir has written in
// CI, such as artifacts. They are not doubtful there while they keep their content. Each record is a digest in
// hexadecimal, a space, a name and a zero byte. The file is not in the user's cache, because a step may have no home.
const WrittenFile = "weir-written"

// RecordWritten adds files that have just come from a job to the WrittenFile of their repositories. The names are
// relative to dir.
func RecordWritten(ctx context.Context, dir string, names []string) error {
	locator := newLocator(dir)
	isWritten := map[string]map[string]bool{} // by the repository's root, and the name in it
	for _, name := range names {
		repoRoot, inRepository := locator.locateFile(name)
		if isWritten[repoRoot] == nil {
			isWritten[repoRoot] = map[string]bool{}
		}
		isWritten[repoRoot][inRepository] = true
	}
	delete(isWritten, "") // these files are in no repository
	for repoRoot, names := range isWritten {
		if err := updateWritten(ctx, repoRoot, names); err != nil {
			return err
		}
	}
	return nil
}

// updateWritten also drops the records of files that are no longer untracked.
func updateWritten(ctx context.Context, repoRoot string, isWritten map[string]bool) error {
	file := filepath.Join(gitcmd.FindGitDir(repoRoot), WrittenFile)
	unlock, err := osfile.Lock(ctx, file+".in-use", osfile.Exclusive, func() error { return nil })
	if err != nil {
		return err
	}
	defer unlock()
	untracked, err := tree.ListUntracked(ctx, repoRoot)
	if err != nil {
		return err
	}
	earlier := readWritten(repoRoot)
	var records []byte
	for _, name := range untracked {
		digest, isKnown := earlier[name]
		if isWritten[name] {
			digest, err = digestLocal(repoRoot, name)
			isKnown = err == nil
		}
		if isKnown {
			records = fmt.Appendf(records, "%x %s\x00", digest[:], name)
		}
	}
	return osfile.WriteFile(file, records, 0o644, osfile.SoleWriter)
}

// readWritten returns the digests in a repository's WrittenFile, by name.
func readWritten(repoRoot string) map[string]tree.Digest {
	// Without the file, all untracked files are doubtful.
	records, _ := os.ReadFile(filepath.Join(gitcmd.FindGitDir(repoRoot), WrittenFile))
	digests := map[string]tree.Digest{}
	for record := range strings.SplitSeq(string(records), "\x00") {
		text, name, _ := strings.Cut(record, " ")
		if digest, err := hex.DecodeString(text); err == nil && len(digest) == len(tree.Digest{}) {
			digests[name] = tree.Digest(digest)
		}
	}
	return digests
}

// writtenIndex looks up the files of one directory in the WrittenFile of their repositories.
type writtenIndex struct {
	locator *locator
	digests map[string]map[string]tree.Digest // by the repository's root, and the name in it
}

func newWrittenIndex(dir string) *writtenIndex {
	return &writtenIndex{locator: newLocator(dir), digests: map[string]map[string]tree.Digest{}}
}

// isAsWritten reports whether weir itself has put a file's content there.
func (w *writtenIndex) isAsWritten(name string) bool {
	repoRoot, inRepository := w.locator.locateFile(name)
	if repoRoot != "" && w.digests[repoRoot] == nil {
		w.digests[repoRoot] = readWritten(repoRoot)
	}
	written, isKnown := w.digests[repoRoot][inRepository]
	if !isKnown {
		return false
	}
	now, err := digestLocal(repoRoot, inRepository)
	return err == nil && now == written
}

// locator finds the repositories of the files in one directory.
type locator struct {
	dir    string
	places map[string]place // by a file's parent directory
}

type place struct{ repoRoot, prefix string }

func newLocator(dir string) *locator { return &locator{dir: dir, places: map[string]place{}} }

// locateFile returns the root of a file's repository, or "" if it is in none, and the file's name there.
func (l *locator) locateFile(name string) (repoRoot, inRepository string) {
	parent, base := filepath.Split(filepath.Join(l.dir, filepath.FromSlash(name)))
	p, isKnown := l.places[parent]
	if !isKnown {
		p.repoRoot, p.prefix = gitcmd.FindRootAndPrefix(parent)
		l.places[parent] = p
	}
	return p.repoRoot, p.prefix + base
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
