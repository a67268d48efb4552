package bundle

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
)

// The index begins with indexMagic and the version of the format, as a varint.
const (
	indexMagic    = "weir-bundle\n"
	formatVersion = 1
)

func appendIndexHeader(b []byte) []byte {
	return binary.AppendVarint(append(b, indexMagic...), formatVersion)
}

func appendIndexEntry(b []byte, e *Entry) []byte {
	for _, n := range [...]int64{
		int64(e.Type), encodeMode(e.Mode), e.Size, e.ModTime.Unix(), int64(e.ModTime.Nanosecond()),
		e.offset, int64(len(e.Name)), int64(len(e.Link)),
	} {
		b = binary.AppendVarint(b, n)
	}
	return append(append(b, e.Name...), e.Link...)
}

func readIndexEntry(r *bufio.Reader) (Entry, error) {
	var kind, mode, size, seconds, nanos, offset, nameBytes, linkBytes int64
	for _, field := range [...]*int64{&kind, &mode, &size, &seconds, &nanos, &offset, &nameBytes, &linkBytes} {
		var err error
		if *field, err = binary.ReadVarint(r); err != nil {
			return Entry{}, err
		}
	}
	if uint64(kind) > 0xff || uint64(size) > MaxBytes || uint64(offset) > MaxBytes || uint64(nanos) >= 1e9 ||
		uint64(nameBytes) > maxNameBytes || uint64(linkBytes) > maxNameBytes {
		return Entry{}, errors.New("a number is out of range")
	}
	text, err := r.Peek(int(nameBytes + linkBytes))
	if err != nil {
		return Entry{}, err
	}
	e := Entry{
		Name: string(text[:nameBytes]), Link: string(text[nameBytes:]), Type: Type(kind),
		Mode: decodeMode(mode), Size: size, ModTime: time.Unix(seconds, nanos), offset: offset,
	}
	_, err = r.Discard(len(text))
	return e, err
}

// readIndex reads an index and checks it against the manifest and the length of the tar stream.
func readIndex(index io.Reader, m *pb.Manifest, streamBytes int64) ([]Entry, error) {
	r := bufio.NewReaderSize(index, 2*maxNameBytes)
	magic := make([]byte, len(indexMagic))
	if _, err := io.ReadFull(r, magic); err != nil || string(magic) != indexMagic {
		return nil, damagedf("it has no index")
	}
	version, err := binary.ReadVarint(r)
	if err != nil || version < 1 {
		return nil, damagedf("its index has no version")
	}
	if version > formatVersion {
		return nil, fmt.Errorf("the bundle has format %d, and this version of weir reads only format %d: upgrade weir", version, formatVersion)
	}
	entries := make([]Entry, 0, m.Files)
	var bytes int64
	for range m.Files {
		e, err := readIndexEntry(r)
		if err != nil {
			return nil, damagedf("entry %d of its index: %v", len(entries), err)
		}
		if err := checkEntry(&e, entries); err != nil {
			return nil, damagedf("%q %v", e.Name, err)
		}
		entries = append(entries, e)
		bytes += e.contentBytes()
	}
	if _, err := r.ReadByte(); err != io.EOF || bytes != m.Bytes {
		return nil, damagedf("its index does not match its totals")
	}
	end := streamBytes - trailerBytes
	for i := len(entries) - 1; i >= 0; i-- {
		e := &entries[i]
		if header := end - e.paddedBytes() - e.offset; header < blockBytes || header > maxHeaderBytes {
			return nil, damagedf("%q has an impossible offset", e.Name)
		}
		end = e.offset
	}
	if end != 0 {
		return nil, damagedf("its index does not cover all its content")
	}
	return entries, nil
}

// checkEntry returns an error unless e may follow the earlier entries. Names must ascend and every
// parent must be a directory entry. This rules out duplicate names and paths that go through a
// link.
func checkEntry(e *Entry, earlier []Entry) error {
	if !isValidName(e.Name) {
		return errors.New("is not a valid name")
	}
	var last Entry
	if len(earlier) > 0 {
		last = earlier[len(earlier)-1]
	}
	if compareNames(last.Name, e.Name) >= 0 {
		return errors.New("is out of order or listed twice")
	}
	dir, _ := splitName(e.Name)
	followsItsDir := tree.IsWithin(last.Name, dir) && (last.Name != dir || last.Type == Dir)
	if dir != "" && !followsItsDir {
		return errors.New("is not in a directory of the bundle")
	}
	valid := false
	switch e.Type {
	case File:
		valid = e.Link == ""
	case Dir:
		valid = e.Link == "" && e.Size == 0
	case Symlink:
		valid = e.Link != "" && e.Size == 0 && !strings.Contains(e.Link, "\x00")
	case HardLink:
		i, found := findEntry(earlier, e.Link)
		valid = found && earlier[i].Type == File && earlier[i].Size == e.Size
	}
	if !valid {
		return errors.New("is not a valid file, directory or link")
	}
	return nil
}
