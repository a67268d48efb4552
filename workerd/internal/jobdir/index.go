package jobdir

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/gitindex"
)

const (
	maxNesting    = 32 // deepest nesting of submodules
	maxIndexBytes = 4 << 30
	maxRefBytes   = 1 << 30 // largest file of refs that is read, such as packed-refs
)

// gitIndex is the index of a checkout, or of one of its submodules.
type gitIndex struct {
	*gitindex.Index
	dir, gitDir string // the work tree and its git directory, relative to the checkout
}

// readIndexes returns the index of the work tree at dir, and those of its submodules.
func readIndexes(root *os.Root, dir string, depth int) ([]gitIndex, error) {
	x := gitIndex{dir: dir, gitDir: path.Join(dir, ".git")}
	if link, err := tree.ReadFile(root, x.gitDir, maxRefBytes); err == nil {
		x.gitDir = path.Join(dir, strings.TrimSuffix(strings.TrimPrefix(string(link), "gitdir: "), "\n"))
	}
	content, err := tree.ReadFile(root, path.Join(x.gitDir, "index"), maxIndexBytes)
	if errors.Is(err, fs.ErrNotExist) || depth > maxNesting { // A submodule that is not checked out has no index.
		return nil, nil
	}
	if err == nil {
		x.Index, err = gitindex.Parse(content)
	}
	if err != nil {
		return nil, fmt.Errorf("%s/index: %w", x.gitDir, err)
	}
	all := []gitIndex{x}
	for i := range x.Entries {
		if e := &x.Entries[i]; e.Mode() == gitindex.SubmoduleMode {
			more, err := readIndexes(root, path.Join(dir, e.Name), depth+1)
			if err != nil {
				return nil, err
			}
			all = append(all, more...)
		}
	}
	return all, nil
}

// addSources adds the tracked files to a job's sources. It uses git's object ids as digests, so no
// file is read. The .gitattributes files and each file's size go into the salt, since filters such
// as Git LFS can check out different content for the same blob.
func (g gitIndex) addSources(sources *filetimes.Sources) {
	attributes := sha256.New()
	for i := range g.Entries {
		e := &g.Entries[i]
		isFile := e.Mode() != gitindex.SubmoduleMode && e.Mode() != gitindex.LinkMode
		if isFile && path.Base(e.Name) == ".gitattributes" {
			attributes.Write(append(slices.Clip(e.ID), e.Name...))
		}
	}
	salt := attributes.Sum(nil)[:8]
	for i := range g.Entries {
		e := &g.Entries[i]
		s := filetimes.Source{Name: path.Join(g.dir, e.Name), Mode: fs.FileMode(e.Mode()) & fs.ModePerm, Digest: e.ID, Origin: filetimes.Checkout}
		s.Salt = append(binary.BigEndian.AppendUint32(nil, e.Size()), salt...)
		switch e.Mode() {
		case gitindex.SubmoduleMode:
			s.Mode = fs.ModeDir
		case gitindex.LinkMode:
			s.Mode = fs.ModeSymlink
		}
		sources.Add(s)
	}
}

// addRefs adds HEAD and the refs to the sources, since a build's version stamp may depend on them.
func (g gitIndex) addRefs(root *os.Root, sources *filetimes.Sources) {
	for _, top := range []string{"HEAD", "packed-refs", "refs"} {
		_ = fs.WalkDir(root.FS(), path.Join(g.gitDir, top), func(name string, _ fs.DirEntry, _ error) error {
			// Ignore errors: any of these files may be missing.
			if content, err := tree.ReadFile(root, name, maxRefBytes); err == nil {
				sum := sha256.Sum256(content)
				sources.Add(filetimes.Source{Name: name, Digest: sum[:], Origin: filetimes.Checkout})
			}
			return nil
		})
	}
}

// usesLFS reports whether files of the work tree are from Git LFS.
func (g gitIndex) usesLFS(root *os.Root) bool {
	_, err := root.Lstat(path.Join(g.gitDir, "lfs"))
	return err == nil
}

// refreshEntries writes the files' new times and owners to the index.
func (g gitIndex) refreshEntries(root *os.Root, sources *filetimes.Sources) error {
	for i := range g.Entries {
		e := &g.Entries[i]
		stat, isDated := sources.Dated(path.Join(g.dir, e.Name), filetimes.Checkout)
		if isDated && !stat.Mode.IsDir() && e.Size() == uint32(stat.Size) {
			e.SetStat(stat)
		}
	}
	// Touch the reflog, if there is one: some version stamps depend on it.
	_ = root.Chtimes(path.Join(g.gitDir, "logs", "HEAD"), time.Time{}, time.Now())
	return root.WriteFile(path.Join(g.gitDir, "index"), g.Encode(), 0o644)
}
