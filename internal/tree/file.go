package tree

import (
	"archive/tar"
	"crypto/sha256"
	"io"
	"io/fs"
	"sync"
)

// Type is the type of a file. Its values are those of tar, and so of bundles.
type Type byte

// The types.
const (
	Absent    Type = 0 // no file, or an unsupported type such as a socket
	Regular   Type = tar.TypeReg
	Directory Type = tar.TypeDir
	Symlink   Type = tar.TypeSymlink
)

// TypeOf returns the type of a file with a mode.
func TypeOf(mode fs.FileMode) Type {
	switch mode.Type() {
	case 0:
		return Regular
	case fs.ModeDir:
		return Directory
	case fs.ModeSymlink:
		return Symlink
	}
	return Absent
}

// File is a file, link or directory. Lists of files are sorted by CompareNames. The size of this
// struct decides how much memory a large tree needs, so the fields are ordered to avoid padding.
type File struct {
	Name         string
	Type         Type
	IsExecutable bool

	// The caller manages the next four fields. This package only stores and copies them.
	Layer     uint8 // the position of the upload's layer that has the file
	TimeLayer uint8 // the position of the layer that has its time
	Flags     uint8
	GitID     GitID // zero: unknown

	Size   int64  // of a regular file
	Time   int64  // modification time at the file's origin, in nanoseconds
	Stamp  uint64 // see Stat.Stamp; if 0, only the content can tell whether the file has changed
	Digest Digest // of a file's content or a link's target

	OnDisk Attributes // as Scan last saw them; not saved with a stored list
}

// Attributes are what may change about a file while its content stays.
type Attributes struct {
	Modified int64
	Mode     fs.FileMode
}

// Digest is a SHA-256.
type Digest = [sha256.Size]byte

// GitID is the beginning of a file's id in git.
type GitID [11]byte

// HasSameContent reports whether two files have equal types, modes and digests. It alone defines
// whether a file has changed: stamps only serve to avoid reading the file.
func (f *File) HasSameContent(other *File) bool {
	return f.Type == other.Type && f.IsExecutable == other.IsExecutable && f.Digest == other.Digest
}

// DigestLink returns the digest of a symbolic link's target, which must use forward slashes.
func DigestLink(target string) Digest { return sha256.Sum256([]byte(target)) }

var copyBuffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// DigestContent reads to the end, and returns the digest and the size of what it has read.
func DigestContent(content io.Reader) (digest Digest, size int64, err error) {
	buffer := copyBuffers.Get().(*[64 << 10]byte)
	defer copyBuffers.Put(buffer)
	sum := sha256.New()
	// hide WriteTo, with which an os.File would allocate its own buffer
	size, err = io.CopyBuffer(sum, struct{ io.Reader }{content}, buffer[:])
	sum.Sum(digest[:0])
	return digest, size, err
}
