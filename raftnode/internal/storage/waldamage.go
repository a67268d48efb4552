package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// A segment consists of frames. A frame's header has its type in four bytes, and the size of its data in four
// more. The data is padded to a multiple of the header's size. Each write ends with a commit: a frame without
// data, whose header has the write's checksum in place of a size.
const frameHeader = 8

// maxFramesPerWrite is far more than Raft appends at once. It limits the search in data that only looks like frames.
const maxFramesPerWrite = 1024

func frameSize(data int64) int64 {
	return frameHeader + (data+frameHeader-1)/frameHeader*frameHeader
}

// checkLastSegment examines the part of the last WAL segment after the point where raft-wal stopped
// reading.
//
// raft-wal treats any bad frame as a torn write. But a write begins only when the previous write is
// on disk, so a complete write after a bad frame shows that acknowledged entries are damaged.
//
// Any other data there is the remains of a torn write, and is erased. Otherwise, once shorter
// writes had overwritten its beginning, raft-wal could mistake it for entries. The segment is
// synced in either case, since a process that was killed may not have synced it.
func checkLastSegment(path string, info types.SegmentInfo, recovered types.SegmentWriter) (err error) {
	t, ok := recovered.(tail)
	if !ok {
		return fmt.Errorf("the writer of a segment is a %T", recovered)
	}
	end, err := findEndOfLastCommit(info, t)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	rest, err := readUsedPart(file, end)
	if err != nil {
		return err
	}
	if hasWholeWrite(rest) {
		return fmt.Errorf("%s cannot be read from byte %d on, but has later entries", filepath.Base(path), end)
	}
	isFull, _, err := t.Sealed()
	if err != nil || isFull { // in a full segment, the remaining data is its index; see beginSegment
		return err
	}
	clear(rest)
	if _, err := file.WriteAt(rest, end); err != nil {
		return err
	}
	return file.Sync()
}

// readUsedPart reads a segment from an offset on, without most of the zeros at its end.
func readUsedPart(file io.ReaderAt, from int64) ([]byte, error) {
	piece := make([]byte, 64<<10)
	zeros := make([]byte, 64<<10)
	end := from
	for offset := from; ; offset += int64(len(piece)) {
		n, err := file.ReadAt(piece, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		if !bytes.Equal(piece[:n], zeros[:n]) {
			end = offset + int64(n)
		}
		if n < len(piece) {
			return io.ReadAll(io.NewSectionReader(file, from, end-from))
		}
	}
}

// hasWholeWrite reports whether part of a segment contains a complete write: entries, followed by a
// commit frame with their checksum.
func hasWholeWrite(part []byte) bool {
	for len(part) >= frameHeader {
		size, checksum, found := findCommit(part)
		if !found {
			part = part[frameHeader:]
			continue
		}
		if crc32.Checksum(part[:size], castagnoli) == checksum {
			return true
		}
		part = part[size+frameHeader:]
	}
	return false
}

// findCommit follows the frames of a write that begins with an entry. It returns their size and the commit's checksum.
func findCommit(write []byte) (size int64, checksum uint32, found bool) {
	if binary.LittleEndian.Uint32(write) != uint32(segment.FrameEntry) {
		return 0, 0, false
	}
	for range maxFramesPerWrite {
		if size+frameHeader > int64(len(write)) {
			break
		}
		kind := binary.LittleEndian.Uint32(write[size:])
		value := binary.LittleEndian.Uint32(write[size+4:])
		switch kind {
		case uint32(segment.FrameCommit):
			return size, value, true
		case uint32(segment.FrameEntry), uint32(segment.FrameIndex):
			size += frameSize(int64(value))
		default:
			return 0, 0, false
		}
	}
	return 0, 0, false
}
