package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// The wal log store (library raft-wal) keeps the log in a series of files, called segments, and lists them
// in a small database. It appends only to the last segment. The write that fills a segment also adds an
// index of the segment's entries. This file opens the store, and repairs a last segment that is full.

// errLastSegmentFull means that the last segment of a wal is full and there is no next one.
var errLastSegmentFull = errors.New("the last segment is full")

// openSegments opens a wal that accepts entries. The library marks a segment as full (its method Sealed)
// with the write that fills it, and begins the next one a moment later. If the node dies between the two,
// or its disk is full just then, the log would never accept an entry again. openSegments begins the missing
// segment.
func openSegments(dir string, size int, log hclog.Logger) (*wal.WAL, error) {
	w, err := tryOpen(dir, size, log)
	if !errors.Is(err, errLastSegmentFull) {
		return w, err
	}
	if err := beginSegment(dir); err != nil {
		return nil, fmt.Errorf("begin a new segment: %w", err)
	}
	return tryOpen(dir, size, log)
}

func tryOpen(dir string, size int, log hclog.Logger) (*wal.WAL, error) {
	files := &segmentFiles{Filer: segment.NewFiler(dir, fs.New()), dir: dir}
	meta := &metadb.BoltMetaDB{}
	w, err := wal.Open(dir, wal.WithSegmentFiler(files), wal.WithMetaStore(meta), wal.WithSegmentSize(size), wal.WithLogger(log))
	if err != nil { // close the files that wal.Open left open, or the next try would wait for them
		return nil, errors.Join(err, files.closeOpened(), meta.Close())
	}
	files.opened = nil
	return w, nil
}

// segmentFiles wraps raft-wal's access to segment files. It tracks the opened files, and refuses a
// last segment that is full or damaged.
type segmentFiles struct {
	*segment.Filer
	dir    string
	opened []io.Closer
}

// Open implements types.SegmentFiler.
func (f *segmentFiles) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	r, err := f.Filer.Open(info)
	if err == nil {
		f.opened = append(f.opened, r)
	}
	return r, err
}

// RecoverTail implements types.SegmentFiler.
func (f *segmentFiles) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.Filer.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	f.opened = append(f.opened, w)
	if err := checkLastSegment(filepath.Join(f.dir, segment.FileName(info)), info, w); err != nil {
		return nil, err
	}
	if full, _, err := w.Sealed(); full || err != nil {
		return nil, errors.Join(err, errLastSegmentFull)
	}
	return w, nil
}

func (f *segmentFiles) closeOpened() (err error) {
	for _, o := range f.opened {
		err = errors.Join(err, o.Close())
	}
	return err
}

// tail is the writer of a wal's last segment. It has read the file and knows where the
// committed entries are.
type tail interface {
	types.SegmentWriter
	OffsetForFrame(index uint64) (uint32, error)
}

// beginSegment begins the segment after a full one. If the index of the full segment is torn, it removes
// that index instead: the write that made it was never acknowledged.
func beginSegment(dir string) (err error) {
	meta := &metadb.BoltMetaDB{}
	state, err := meta.Load(dir)
	defer func() { err = errors.Join(err, meta.Close()) }()
	if err != nil {
		return err
	}
	last := &state.Segments[len(state.Segments)-1]
	found, err := segment.NewFiler(dir, fs.New()).RecoverTail(*last)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, found.Close()) }()
	t, ok := found.(tail)
	if !ok {
		return fmt.Errorf("the writer of a segment is a %T", found)
	}
	_, index, err := t.Sealed()
	if err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(dir, segment.FileName(*last)), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	// The write that filled the segment may be torn, or not yet synced.
	whole, err := hasCompleteIndex(file, int64(index), *last, t)
	if err != nil {
		return err
	}
	if !whole {
		return truncateAfterLastCommit(file, *last, t)
	}
	if err := writeAgain(file); err != nil {
		return err
	}

	// Record in the database that the segment is full, and list the next one.
	now := time.Now()
	last.IndexStart = index
	last.MaxIndex = t.LastIndex()
	last.SealTime = now
	state.Segments = append(state.Segments, types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: last.MaxIndex + 1, MinIndex: last.MaxIndex + 1,
		Codec: last.Codec, SizeLimit: last.SizeLimit, CreateTime: now,
	})
	state.NextSegmentID++
	return meta.CommitState(state)
}

// hasCompleteIndex reports whether a segment's index has the correct offset of every entry. The
// index has four bytes for each entry, including the leading entries that a compaction has since
// removed.
func hasCompleteIndex(file io.ReaderAt, index int64, info types.SegmentInfo, t tail) (bool, error) {
	if t.LastIndex() < info.MinIndex {
		return false, nil
	}
	offsets := make([]byte, 4*(t.LastIndex()-info.BaseIndex+1))
	if n, err := file.ReadAt(offsets, index); n < len(offsets) {
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return false, err
	}
	for i := info.MinIndex; i <= t.LastIndex(); i++ {
		offset, err := t.OffsetForFrame(i)
		if err != nil {
			return false, err
		}
		if binary.LittleEndian.Uint32(offsets[4*(i-info.BaseIndex):]) != offset {
			return false, nil
		}
	}
	return true, nil
}

// truncateAfterLastCommit cuts off a segment's file after its last commit. Otherwise the remains of
// a torn write could be mistaken for entries once shorter writes had overwritten their beginning.
func truncateAfterLastCommit(file *os.File, info types.SegmentInfo, t tail) error {
	end, err := findEndOfLastCommit(info, t)
	if err != nil {
		return err
	}
	return errors.Join(file.Truncate(end), file.Sync())
}

// findEndOfLastCommit returns the offset after the frame that follows a segment's last entry, or 0 if it has no entry.
func findEndOfLastCommit(info types.SegmentInfo, t tail) (int64, error) {
	last := t.LastIndex()
	if last < info.MinIndex {
		return 0, nil
	}
	offset, err := t.OffsetForFrame(last)
	if err != nil {
		return 0, err
	}
	entry, err := t.GetLog(last)
	if err != nil {
		return 0, err
	}
	return int64(offset) + frameSize(int64(len(entry.Bs))) + frameHeader, entry.Close()
}

// writeAgain rewrites a file with its own content and syncs it. After a failed sync, the next sync
// alone may skip the pages that were not written.
func writeAgain(file *os.File) error {
	chunk := make([]byte, 1<<20)
	for at := int64(0); ; at += int64(len(chunk)) {
		n, err := file.ReadAt(chunk, at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if _, err := file.WriteAt(chunk[:n], at); err != nil {
			return err
		}
		if n < len(chunk) {
			return file.Sync()
		}
	}
}
