package bundle

import (
	"archive/tar"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// Type is the type of an entry. Its values are those of tar.
type Type byte

// The types of entry. Devices, sockets and pipes are never packed.
const (
	File     Type = tar.TypeReg
	Dir      Type = tar.TypeDir
	Symlink  Type = tar.TypeSymlink
	HardLink Type = tar.TypeLink // another name of an earlier File
)

// Entry is a file, directory or link in a bundle. In a list of entries, each directory is directly
// followed by its content, and the parent directories of every entry are included.
type Entry struct {
	Name    string // relative, with slashes; not necessarily UTF-8 or safe to print
	Type    Type
	Mode    fs.FileMode // permissions, and the sticky bit
	Size    int64       // of a File or HardLink; totals leave out hard links
	ModTime time.Time   // zero if the bundle has no times
	Link    string      // a Symlink's target, or the name of a HardLink's File

	offset int64 // position of the entry's header in the tar stream
	stamp  uint64
}

const tarSticky = 0o1000

// contentBytes returns the number of bytes that follow the entry's header.
func (e *Entry) contentBytes() int64 {
	if e.Type != File {
		return 0
	}
	return e.Size
}

func (e *Entry) paddedBytes() int64 {
	return (e.contentBytes() + blockBytes - 1) / blockBytes * blockBytes
}

func (e *Entry) tarHeader() *tar.Header {
	h := &tar.Header{
		Format: tar.FormatPAX, Typeflag: byte(e.Type), Name: e.Name, Linkname: e.Link,
		Mode: encodeMode(e.Mode), Size: e.contentBytes(), ModTime: e.ModTime,
	}
	if e.Type == Dir {
		h.Name += "/"
	}
	if e.ModTime.IsZero() {
		h.ModTime = time.Unix(0, 0)
	}
	return h
}

func (e *Entry) matchesHeader(h *tar.Header) bool {
	want := e.tarHeader()
	return h.Typeflag == want.Typeflag && h.Name == want.Name && h.Linkname == want.Linkname &&
		decodeMode(h.Mode) == e.Mode && h.Size == want.Size && h.ModTime.Equal(want.ModTime)
}

func encodeMode(mode fs.FileMode) int64 {
	if mode&fs.ModeSticky != 0 {
		return int64(mode.Perm()) | tarSticky
	}
	return int64(mode.Perm())
}

// decodeMode converts tar mode bits to a FileMode. It drops the setuid and setgid bits.
func decodeMode(bits int64) fs.FileMode {
	if bits&tarSticky != 0 {
		return fs.FileMode(bits).Perm() | fs.ModeSticky
	}
	return fs.FileMode(bits).Perm()
}

// CompareNames compares two names in the order in which a bundle lists its entries.
func CompareNames(a, b string) int { return compareNames(a, b) }

// compareNames orders names component by component, so that "a/b" comes before "a.txt".
func compareNames(a, b string) int { return tree.CompareNames(a, b) }

func findEntry(entries []Entry, name string) (int, bool) {
	return slices.BinarySearchFunc(entries, name, func(e Entry, name string) int { return compareNames(e.Name, name) })
}

// splitName returns the directory of a name ("" at the top) and its last component.
func splitName(name string) (dir, base string) {
	i := strings.LastIndexByte(name, '/')
	return name[:max(i, 0)], name[i+1:]
}

func joinName(dir, base string) string {
	if dir == "" {
		return base
	}
	return dir + "/" + base
}

func isValidName(name string) bool {
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part == "." || part == ".." {
			return false
		}
	}
	return len(name) <= maxNameBytes && !strings.Contains(name, "\x00")
}

func hasComponent(name, component string) bool {
	for part := range strings.SplitSeq(name, "/") {
		if part == component {
			return true
		}
	}
	return false
}
