// Package gitindex reads and writes git's index, see gitformat-index(5). An index records the times
// and inodes of the files on the machine that wrote it. If these differ, git diff-index reports all
// files as modified, so the worker updates them.
//
// git update-index could do that too, but root must not run git with a configuration that a job
// could write, and git would read every file again.
package gitindex

import (
	"bytes"
	"cmp"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"io/fs"
	"runtime"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
)

// Modes of entries that are not regular files.
const (
	LinkMode      = 0o120000
	SubmoduleMode = 0o160000
)

// The flags of an entry.
const (
	assumeUnchanged  = 0x8000
	hasExtendedFlags = 0x4000 // 16 more bits follow
	stageShift       = 12
	maxNameLength    = 0xfff // the longest name length that the flags can hold

	skipWorktree = 0x4000 // in the extended flags
	intentToAdd  = 0x2000
)

// Indexes into Entry.fields.
const (
	changedField  = 0 // seconds, then nanoseconds
	modifiedField = 2
	inodeField    = 5
	modeField     = 6
	uidField      = 7
	gidField      = 8
	sizeField     = 9
	fieldCount    = 10
)

const headerBytes = 12

var errFormat = errors.New("it is damaged, or in an unknown format")

// Index is an index of version 2 or 3.
type Index struct {
	Entries  []Entry
	IsSHA256 bool // otherwise its ids are SHA-1

	version    uint32
	extensions []byte
}

// Entry is a tracked file, or one side of a conflict.
type Entry struct {
	Name string
	ID   []byte

	fields   [fieldCount]uint32
	flags    uint16 // without the length of the name
	extended uint16
}

// Mode returns git's mode of the file.
func (e *Entry) Mode() uint32 { return e.fields[modeField] }

// Size returns the low bits of the size that the file had on disk.
func (e *Entry) Size() uint32 { return e.fields[sizeField] }

// IsSparse reports whether a sparse checkout leaves the file out.
func (e *Entry) IsSparse() bool { return e.extended&skipWorktree != 0 }

// IsOrdinary reports whether the file is neither in conflict, nor sparse, nor only announced by git add -N.
func (e *Entry) IsOrdinary() bool { return e.stage() == 0 && e.extended == 0 }

func (e *Entry) stage() uint16 { return e.flags >> stageShift & 3 }

// SetStat records a file's status in the entry, so that git takes a file with this status to have
// the entry's content.
func (e *Entry) SetStat(s tree.Stat) {
	e.setTime(modifiedField, s.Modified)
	e.fields[sizeField] = uint32(s.Size)
	if runtime.GOOS == "windows" { // Git for Windows uses other values for the remaining fields.
		return
	}
	e.setTime(changedField, s.Changed)
	e.fields[inodeField] = uint32(s.Inode)
	e.fields[uidField] = s.UID
	e.fields[gidField] = s.GID
}

func (e *Entry) setTime(field int, t int64) {
	e.fields[field] = uint32(t / 1e9)
	e.fields[field+1] = uint32(t % 1e9)
}

// NewHash returns the hash that makes the repository's ids.
func (idx *Index) NewHash() hash.Hash {
	if idx.IsSHA256 {
		return sha256.New()
	}
	return sha1.New()
}

func (idx *Index) hasChecksum(data []byte) bool {
	sum := idx.NewHash()
	end := len(data) - sum.Size()
	if end < headerBytes {
		return false
	}
	sum.Write(data[:end])
	return bytes.Equal(sum.Sum(nil), data[end:])
}

// Parse reads the content of an index file. The result refers to the memory of data.
func Parse(data []byte) (*Index, error) {
	x := &Index{}
	x.IsSHA256 = !x.hasChecksum(data)
	if x.IsSHA256 && !x.hasChecksum(data) {
		return nil, errFormat
	}
	x.version = binary.BigEndian.Uint32(data[4:])
	if x.version > 3 {
		return nil, errFormat
	}
	idBytes := x.NewHash().Size()
	rest := data[headerBytes : len(data)-idBytes]
	for range binary.BigEndian.Uint32(data[8:]) {
		e, length, ok := parseEntry(rest, idBytes)
		if !ok {
			return nil, errFormat
		}
		x.Entries = append(x.Entries, e)
		rest = rest[length:]
	}
	x.extensions = rest
	return x, nil
}

// parseEntry reads the entry with which data begins.
func parseEntry(data []byte, idBytes int) (e Entry, length int, ok bool) {
	const idStart = 4 * fieldCount
	idEnd := idStart + idBytes
	nameStart := idEnd + 2
	if len(data) < nameStart+2 {
		return e, 0, false
	}
	for i := range e.fields {
		e.fields[i] = binary.BigEndian.Uint32(data[4*i:])
	}
	e.ID = data[idStart:idEnd:idEnd]
	e.flags = binary.BigEndian.Uint16(data[idEnd:]) &^ maxNameLength
	if e.flags&hasExtendedFlags != 0 {
		e.extended = binary.BigEndian.Uint16(data[nameStart:])
		nameStart += 2
	}
	name, _, _ := bytes.Cut(data[nameStart:], []byte{0})
	e.Name = string(name)
	length = (nameStart + len(name) + 8) &^ 7 // padded with one to eight zeros
	return e, length, length <= len(data) && fs.ValidPath(strings.ToValidUTF8(e.Name, "_"))
}

// Encode sorts the entries, and returns the content of an index file.
func (idx *Index) Encode() []byte {
	slices.SortFunc(idx.Entries, func(a, b Entry) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), cmp.Compare(a.stage(), b.stage()))
	})
	data := binary.BigEndian.AppendUint32([]byte("DIRC"), max(idx.version, 2))
	data = binary.BigEndian.AppendUint32(data, uint32(len(idx.Entries)))
	for i := range idx.Entries {
		data = appendEntry(data, &idx.Entries[i])
	}
	data = append(data, idx.extensions...)
	sum := idx.NewHash()
	sum.Write(data)
	return sum.Sum(data)
}

func appendEntry(data []byte, e *Entry) []byte {
	start := len(data)
	for _, n := range e.fields {
		data = binary.BigEndian.AppendUint32(data, n)
	}
	data = append(data, e.ID...)
	data = binary.BigEndian.AppendUint16(data, e.flags|uint16(min(len(e.Name), maxNameLength)))
	if e.flags&hasExtendedFlags != 0 {
		data = binary.BigEndian.AppendUint16(data, e.extended)
	}
	data = append(data, e.Name...)
	return append(data, make([]byte, 8-(len(data)-start)%8)...)
}
