package dirsync

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/gitindex"
)

// The client sends the entries of git's index as text. The worker writes the index file from them,
// with the times that the files have on the worker.

// listRepositories returns the prefix of the names in each repository whose index was sent.
func listRepositories(files []tree.File) (prefixes []string) {
	for i := range files {
		prefix, isIndexDir := strings.CutSuffix(files[i].Name, ".git/"+layers.IndexDir)
		if isIndexDir && (prefix == "" || strings.HasSuffix(prefix, "/")) {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes
}

func isIndexPart(name string) bool {
	return strings.HasSuffix("/"+path.Dir(name), "/.git/"+layers.IndexDir)
}

func readSentIndex(files []tree.File, prefix string, read readFunc) (*gitindex.Index, error) {
	config, _ := read(prefix + ".git/config") // without the config, git also assumes SHA-1
	index := &gitindex.Index{IsSHA256: bytes.Contains(config, []byte("objectformat = sha256"))}
	for _, part := range tree.Below(files, prefix+".git/"+layers.IndexDir) {
		text, err := read(part.Name)
		if err == nil {
			err = index.AddListing(string(text))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", part.Name, err)
		}
	}
	return index, nil
}

// readIndexOnDisk returns a repository's present index, without what it knows of the files' times.
func readIndexOnDisk(root *os.Root, prefix string) (*gitindex.Index, error) {
	data, err := tree.ReadFile(root, prefix+".git/index", maxIndexBytes)
	if err != nil {
		return nil, err
	}
	index, err := gitindex.Parse(data)
	if err != nil {
		return nil, err
	}
	for i := range index.Entries {
		index.Entries[i].SetStat(tree.Stat{})
	}
	return index, nil
}

// writeIndexes writes the git index of each repository, unless the existing one is still up to
// date. hasNewStamps means that any file may have another ctime or owner.
func (u *Update) writeIndexes(root *os.Root, owner *bundle.Owner, hasNewStamps bool) error {
	isStale := u.IsCold() || u.IsIndexStale || hasNewStamps
	if !isStale && len(u.redated) == 0 {
		return nil
	}
	disk := tree.NewCursor(root)
	defer disk.Close()
	for _, prefix := range listRepositories(u.files) {
		index, err := readSentIndex(u.files, prefix, readFromDisk(root))
		if slices.Contains(u.keptIndexes, prefix) {
			if index, err = readIndexOnDisk(root, prefix); err != nil {
				continue // git finds what the last step has left
			}
		}
		w := &indexWriter{Index: index, disk: disk, prefix: prefix, converter: newConverter(u.files, prefix, readFromDisk(root))}
		if err == nil && (isStale || w.hasCleanFile(u.redated)) {
			err = w.writeFile(root, u.files, owner)
		}
		if err != nil {
			return fmt.Errorf("write %s.git/index: %w", prefix, err)
		}
	}
	return nil
}

type indexWriter struct {
	*gitindex.Index
	disk   *tree.Cursor
	prefix string // path prefix of the names in the repository's working tree

	converter *converter
	// isAsRecorded, if set, reports whether a file on disk still matches the record. It is needed
	// while a job runs, since the job may have changed the file.
	isAsRecorded func(*tree.File) bool
}

// hasCleanFile reports whether any of files has the same content as its entry in the index.
func (w *indexWriter) hasCleanFile(files []*tree.File) bool {
	byName := map[string]*tree.File{}
	for _, f := range files {
		if name, isBelow := strings.CutPrefix(f.Name, w.prefix); isBelow {
			byName[name] = f
		}
	}
	return slices.ContainsFunc(w.Entries, func(e gitindex.Entry) bool { return w.isClean(byName[e.Name], &e) })
}

// isClean reports whether a file, which may be nil, has the content of an entry.
func (w *indexWriter) isClean(f *tree.File, e *gitindex.Entry) bool {
	if f == nil || f.Type == tree.Directory || !e.IsOrdinary() {
		return false
	}
	if f.GitID == (tree.GitID{}) {
		f.GitID = w.identifyFile(f)
	}
	if f.GitID == tree.GitID(e.ID) {
		return true
	}
	pointer := fmt.Sprintf("version https://git-lfs.github.com/spec/v1\noid sha256:%x\nsize %d\n", f.Digest, f.Size)
	if w.identifyBlob(strings.NewReader(pointer), int64(len(pointer))) == tree.GitID(e.ID) {
		return true
	}
	if f.Type != tree.Regular || f.Size > maxSmallFileBytes {
		return false
	}
	converted, ok := w.converter.convertFile(f.Name)
	return ok && w.identifyBlob(bytes.NewReader(converted), int64(len(converted))) == tree.GitID(e.ID)
}

// identifyFile returns the start of a file's git object id, or zeros if it cannot read the file.
// git then compares the file itself.
func (w *indexWriter) identifyFile(f *tree.File) tree.GitID {
	if f.Type == tree.Symlink {
		target, err := w.disk.Readlink(f.Name)
		if err != nil {
			return tree.GitID{}
		}
		return w.identifyBlob(strings.NewReader(target), int64(len(target)))
	}
	file, err := w.disk.Open(f.Name)
	if err != nil {
		return tree.GitID{}
	}
	defer file.Close()
	return w.identifyBlob(file, f.Size)
}

func (w *indexWriter) identifyBlob(content io.Reader, size int64) tree.GitID {
	sum := w.NewHash()
	_, _ = fmt.Fprintf(sum, "blob %d\x00", size) // writing to a hash cannot fail
	if _, err := io.CopyN(sum, content, size); err != nil {
		return tree.GitID{}
	}
	return tree.GitID(sum.Sum(nil))
}

// encodeIndex returns the encoded index. Entries whose file in files is unmodified get that file's
// stat data, so that git need not read it.
func (w *indexWriter) encodeIndex(files []tree.File) []byte {
	// Sort the entries: the client sends them in no useful order, and the cursor is fast only in
	// order of names.
	slices.SortFunc(w.Entries, func(a, b gitindex.Entry) int { return strings.Compare(a.Name, b.Name) })
	for i := range w.Entries {
		e := &w.Entries[i]
		f := tree.Find(files, w.prefix+e.Name)
		if f == nil {
			continue
		}
		stat, err := w.disk.Stat(f.Name)
		if err != nil {
			continue
		}
		isKnown := w.isAsRecorded == nil || stat.Stamp() == f.Stamp || w.isAsRecorded(f)
		if isKnown && w.isClean(f, e) { // otherwise git compares the content
			e.SetStat(stat)
		}
	}
	return w.Encode()
}

func (w *indexWriter) writeFile(root *os.Root, files []tree.File, owner *bundle.Owner) error {
	name := w.prefix + ".git/index"
	if err := root.RemoveAll(name); err != nil { // the last job may have left a link
		return err
	}
	err := root.WriteFile(name, w.encodeIndex(files), 0o644)
	if owner != nil {
		err = errors.Join(err, root.Lchown(name, owner.UID, owner.GID))
	}
	return err
}
