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
	Absent    Type = 0 // there is nothing, or something that no tree has, such as a socket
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

// File is a file, link or directory. Lists of them are in the order of CompareNames.
// They decide how much memory a large tree needs, so the fields leave no gaps.
type File struct {
	Name         string
	Type         Type
	IsExecutable bool

	// These belong to the owner of the list. This package only carries them along.
	Layer     uint8 // the position of the upload's layer that has the file
	TimeLayer uint8 // the position of the layer that has its time
	Flags     uint8
	GitID     GitID // zero: unknown

	Size   int64  // of a regular file
	Time   int64  // of modification where the file comes from, in nanoseconds
	Stamp  uint64 // see Stat.Stamp; 0: only the content can tell whether it has changed
	Digest Digest // of a file's content or a link's target

	OnDisk Attributes // as Scan has last seen them; a stored list does not have them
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

// HasSameContent reports whether two files have equal types, modes and digests. It is the one answer to
// whether a file has changed: stamps only save the reading.
func (f *File) HasSameContent(other *File) bool {
	return f.Type == other.Type && f.IsExecutable == other.IsExecutable && f.Digest == other.Digest
}

// DigestLink returns the digest of a link with a target, which has slashes.
func DigestLink(target string) Digest { return sha256.Sum256([]byte(target)) }

var copyBuffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}

// DigestContent reads to the end, and returns the digest and the size of what it has read.
func DigestContent(content io.Reader) (digest Digest, size int64, err error) {
	buffer := copyBuffers.Get().(*[64 << 10]byte)
	defer copyBuffers.Put(buffer)
	sum := sha256.New()
	size, err = io.CopyBuffer(sum, struct{ io.Reader }{content}, buffer[:]) // a file would bring its own buffer
	sum.Sum(digest[:0])
	return digest, size, err
}
