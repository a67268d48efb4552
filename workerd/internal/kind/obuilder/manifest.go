//go:build linux

package obuilder

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// manifest describes the files that a copy step reads. It never changes.
type manifest struct {
	paths   []string // of the step's sources, below the root
	items   []item   // one for each path
	encoded []byte   // the items as JSON, which is part of the step's id

	size diskspace.Amount // what a copy of the items takes on a disk; not part of the id
}

// item is a file, link or directory to copy.
type item struct {
	Name    rawString // its base name; empty: the source's root
	Hash    string    // of a file's content
	Exec    bool      // of a file
	Target  rawString // of a link
	Entries []item    // of a directory, in order of their names
	Kind    string    // "file", "link" or "dir"
}

// rawString is text that may not be valid UTF-8. JSON replaces invalid bytes in strings, so that different
// names could become equal. A rawString is marshalled as bytes instead.
type rawString string

func (s rawString) MarshalJSON() ([]byte, error) { return json.Marshal([]byte(s)) }

// scanSources describes the sources of a copy in a directory, without excluded files.
func scanSources(dir string, op spec.Copy) (*manifest, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("open the source of a copy: %w", err)
	}
	defer root.Close()
	m := &manifest{}
	s := &scanner{root: root, exclude: op.Exclude, buffer: make([]byte, 128<<10)}
	for _, source := range op.Sources {
		it, err := s.scanSource(source)
		if err != nil {
			return nil, err
		}
		m.paths = append(m.paths, cleanSource(source))
		m.items = append(m.items, it)
	}
	m.size = s.size
	m.encoded, err = json.Marshal(m.items)
	return m, err
}

// cleanSource returns a source as a path below the root; ".": the root itself.
func cleanSource(source string) string {
	return cmp.Or(strings.TrimPrefix(path.Clean("/"+source), "/"), ".")
}

// checkSourcePath refuses a path that leads through a link, because the link may change.
func checkSourcePath(root *os.Root, clean, source string) error {
	parts := strings.Split(clean, "/")
	for i := range parts {
		way := strings.Join(parts[:i+1], "/")
		info, err := root.Lstat(way)
		last := i == len(parts)-1
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return jobfault.Failed("source %q does not exist: "+
				"check the path, which starts at the root of the context or of the nested build", source)
		case err != nil:
			return fmt.Errorf("stat source %q: %w", source, err)
		case !last && info.Mode()&fs.ModeSymlink != 0:
			return jobfault.Failed("source %q: %s is a symbolic link, which copies do not follow: name the directory that it points to", source, way)
		case !last && !info.IsDir():
			return jobfault.Failed("source %q: %s is not a directory", source, way)
		}
	}
	return nil
}

// sourceEntry is an entry of an open directory in the source of a copy.
type sourceEntry struct {
	dir           tree.Dir
	dirPath, base string
}

func (e sourceEntry) joinPath() string { return path.Join(e.dirPath, e.base) }

// maxDepth limits the directories that a copy has open. A deeper file has a longer path than Linux allows.
const maxDepth = unix.PathMax / 2

type scanner struct {
	root    *os.Root
	exclude []string
	buffer  []byte           // for file contents
	size    diskspace.Amount // of the items so far
}

func (s *scanner) scanSource(source string) (item, error) {
	clean := cleanSource(source)
	if err := checkSourcePath(s.root, clean, source); err != nil {
		return item{}, err
	}
	dir, err := tree.OpenDir(s.root, path.Dir(clean))
	if err != nil {
		return item{}, fmt.Errorf("open source %q: %w", source, err)
	}
	defer dir.Close()
	return s.scanItem(sourceEntry{dir, path.Dir(clean), path.Base(clean)}, 0)
}

func (s *scanner) scanItem(e sourceEntry, depth int) (item, error) {
	it := item{Name: rawString(e.base)}
	if e.base == "." {
		it.Name = ""
	}
	stat, err := e.dir.Stat(e.base)
	s.size = s.size.Plus(diskspace.MeasureCopy(stat.Mode, stat.Size))
	switch {
	case err != nil:
	case depth > maxDepth:
		return it, jobfault.Failed("source %.80q has directories that are nested more than %d deep: exclude them", e.dirPath, maxDepth)
	case stat.Mode.IsDir():
		it.Kind = "dir"
		it.Entries, err = s.scanDir(e, depth)
		return it, err
	case stat.Mode.IsRegular():
		it.Kind = "file"
		it.Exec = stat.Mode&0o111 != 0
		it.Hash, err = s.hashFile(e)
	case stat.Mode&fs.ModeSymlink != 0:
		it.Kind = "link"
		var target string
		target, err = e.dir.Readlink(e.base)
		it.Target = rawString(target)
	default:
		return it, jobfault.Failed("source %q is a %s: only files, directories and symbolic links can be copied", e.joinPath(), s.describeType(e))
	}
	if err != nil {
		return it, fmt.Errorf("read source %q: %w", e.joinPath(), err)
	}
	return it, nil
}

func (s *scanner) scanDir(e sourceEntry, depth int) ([]item, error) {
	dirPath := e.joinPath()
	dir, err := e.dir.OpenBelow(e.base)
	if err != nil {
		return nil, fmt.Errorf("read source %q: %w", dirPath, err)
	}
	defer dir.Close()
	names, err := dir.ListNames()
	if err != nil {
		return nil, fmt.Errorf("read source %q: %w", dirPath, err)
	}
	slices.Sort(names)
	var all []item
	for _, name := range names {
		if slices.Contains(s.exclude, name) {
			continue
		}
		it, err := s.scanItem(sourceEntry{dir, dirPath, name}, depth+1)
		if err != nil {
			return nil, err
		}
		all = append(all, it)
	}
	return all, nil
}

func (s *scanner) hashFile(e sourceEntry) (string, error) {
	f, err := e.dir.Open(e.base)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	// The wrapper hides the file's WriteTo, which would allocate a buffer of its own.
	if _, err := io.CopyBuffer(h, struct{ io.Reader }{f}, s.buffer); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// describeType names the type of an entry that is no file, directory or link.
func (s *scanner) describeType(e sourceEntry) string {
	info, err := s.root.Lstat(e.joinPath())
	switch {
	case err != nil:
		return "special file"
	case info.Mode()&fs.ModeNamedPipe != 0:
		return "named pipe"
	case info.Mode()&fs.ModeSocket != 0:
		return "socket"
	}
	return "device"
}
