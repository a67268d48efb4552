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

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/jobfault"
)

// item is a file, link or directory to copy.
type item struct {
	Path    string    `json:"-"` // in the source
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

func (e rawString) MarshalJSON() ([]byte, error) { return json.Marshal([]byte(e)) }

// scanSource describes the file or tree at a source path, without excluded files.
func scanSource(root *os.Root, source string, exclude []string) (item, error) {
	clean := cleanSource(source)
	if err := checkSourcePath(root, clean, source); err != nil {
		return item{}, err
	}
	s := &scanner{root, exclude}
	return s.scanItem(clean)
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
			return jobfault.Failed("source %q does not exist: check the path, which starts at the root of the context or of the nested build", source)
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

type scanner struct {
	root    *os.Root
	exclude []string
}

func (s *scanner) scanItem(name string) (item, error) {
	it := item{Path: name, Name: rawString(path.Base(name))}
	if name == "." {
		it.Name = ""
	}
	info, err := s.root.Lstat(name)
	if err != nil {
		return it, fmt.Errorf("stat source: %w", err)
	}
	switch {
	case info.IsDir():
		it.Kind = "dir"
		it.Entries, err = s.scanDir(name)
	case info.Mode().IsRegular():
		it.Kind, it.Exec = "file", info.Mode()&0o111 != 0
		it.Hash, err = s.hashFile(name)
	case info.Mode()&fs.ModeSymlink != 0:
		it.Kind = "link"
		var target string
		target, err = s.root.Readlink(name)
		it.Target = rawString(target)
	default:
		err = jobfault.Failed("source %q is a %s: only files, directories and symbolic links can be copied", name, kindOf(info.Mode()))
	}
	return it, err
}

func kindOf(m fs.FileMode) string {
	switch {
	case m&fs.ModeNamedPipe != 0:
		return "named pipe"
	case m&fs.ModeSocket != 0:
		return "socket"
	}
	return "device"
}

func (s *scanner) scanDir(dir string) ([]item, error) {
	d, err := s.root.Open(dir)
	if err != nil {
		return nil, err
	}
	names, err := d.Readdirnames(-1)
	if err = errors.Join(err, d.Close()); err != nil {
		return nil, err
	}
	slices.Sort(names)
	var all []item
	for _, name := range names {
		if slices.Contains(s.exclude, name) {
			continue
		}
		it, err := s.scanItem(path.Join(dir, name))
		if err != nil {
			return nil, err
		}
		all = append(all, it)
	}
	return all, nil
}

func (s *scanner) hashFile(name string) (string, error) {
	f, err := s.root.OpenFile(name, os.O_RDONLY|tree.LargeFile, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
