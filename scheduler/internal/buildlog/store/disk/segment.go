package disk

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

const (
	segmentSuffix = ".seg"
	sidecarSuffix = ".idx"
	fileMode      = 0o600
	dirMode       = 0o700

	segmentName    = "weirlog"
	segmentVersion = 1 // raise it with every change that an earlier program would misread
	segmentMagic   = segmentName + "\x01"
	preambleSize   = 32 // magic, salt, checksum, zeros
	preambleSumAt  = 24
)

// file is the part of *os.File that a segment needs.
type file interface {
	ReadAt(p []byte, off int64) (int, error)
	WriteAt(p []byte, off int64) (int, error)
	Truncate(size int64) error
	Datasync() error
	StartWriteback(off, n int64) // starts to write these bytes to the disk
	Close() error
}

type osFile struct{ *os.File }

func (f osFile) Datasync() error { return osfile.SyncData(f.File) }

func (f osFile) StartWriteback(off, n int64) { osfile.StartWriteback(f.File, off, n) }

func openFile(path string, flag int) (file, error) {
	f, err := os.OpenFile(path, flag, fileMode)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

// segmentID numbers segments from 1, in the order of their creation.
type segmentID uint32

// place is the position of a record. The zero place means none.
type place struct {
	seg segmentID
	pos uint32
}

// segment is one file of records. The active segment grows under the writer's lock. Closed segments
// are never appended to, but their records become dead when logs are dropped or moved.
type segment struct {
	id   segmentID
	path string
	salt salt
	f    file

	refs  atomic.Int32 // readers; increased while the index is locked
	gone  atomic.Bool  // no longer in the index
	close sync.Once

	// Guarded by writer.mu.
	size          int64
	durable       int64    // the size that the last successful sync covers
	writebackFrom int64    // writeback has been started for the bytes before this position
	listing       *listing // sidecar entries for all records; nil: the segment must be scanned

	// Guarded by Store.mu.
	live       int64 // bytes of live records, without tombstones
	tombstones []tombstone
	sidecar    int64 // size of the sidecar file; 0: not written yet
	closed     bool
}

func segmentPath(dir string, id segmentID) string {
	return filepath.Join(dir, fmt.Sprintf("%08x%s", uint32(id), segmentSuffix))
}

func sidecarPath(segment string) string {
	return segment[:len(segment)-len(segmentSuffix)] + sidecarSuffix
}

// createSegment makes an empty segment. Its directory entry is not durable yet.
func createSegment(open opener, dir string, id segmentID) (*segment, error) {
	g := &segment{id: id, path: segmentPath(dir, id), size: preambleSize, listing: new(listing)}
	rand.Read(g.salt[:]) // never fails
	f, err := open(g.path, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, fmt.Errorf("create segment: %w", err)
	}
	g.f = f
	if _, err := f.WriteAt(g.encodePreamble(), 0); err != nil {
		return nil, fmt.Errorf("create segment: %w", errors.Join(err, f.Close(), os.Remove(g.path)))
	}
	return g, nil
}

func (s *segment) encodePreamble() []byte {
	b := make([]byte, preambleSize)
	copy(b, segmentMagic)
	copy(b[len(segmentMagic):], s.salt[:])
	binary.LittleEndian.PutUint32(b[preambleSumAt:], checksum(b[:preambleSumAt]))
	return b
}

// readPreamble returns the salt, or false if the preamble is damaged.
func readPreamble(b []byte) (s salt, ok bool) {
	if len(b) < preambleSize || string(b[:len(segmentMagic)]) != segmentMagic ||
		binary.LittleEndian.Uint32(b[preambleSumAt:]) != checksum(b[:preambleSumAt]) {
		return s, false
	}
	return salt(b[len(segmentMagic):]), true
}

// NewerError means that a later release wrote the segment.
type NewerError struct {
	Path         string
	Found, Known int
}

func (e *NewerError) Error() string {
	return fmt.Sprintf("%s has format version %d, and this program reads up to version %d: "+
		"start the weir release that wrote it, or a later one",
		e.Path, e.Found, e.Known)
}

// checkVersion returns a *NewerError for a segment of a later format version. All versions compute
// the preamble's checksum in the same way, so a valid checksum tells a later version from damage.
func checkVersion(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return fmt.Errorf("open segment: %w", err)
	}
	b := make([]byte, preambleSize)
	_, err = io.ReadFull(f, b)
	_ = f.Close() // read-only, so Close cannot lose data
	if err != nil {
		return nil // an unreadable segment is handled later
	}
	found := int(b[len(segmentName)])
	if string(b[:len(segmentName)]) != segmentName || found <= segmentVersion ||
		binary.LittleEndian.Uint32(b[preambleSumAt:]) != checksum(b[:preambleSumAt]) {
		return nil
	}
	return &NewerError{Path: path, Found: found, Known: segmentVersion}
}

func (s *segment) String() string { return filepath.Base(s.path) }

// acquire keeps the file open until release, even if the segment is removed meanwhile. The
// index must be locked.
func (s *segment) acquire() { s.refs.Add(1) }

func (s *segment) release() {
	if s.refs.Add(-1) == 0 && s.gone.Load() {
		s.closeFile()
	}
}

// closeWhenUnused closes the file once no reader uses it.
func (s *segment) closeWhenUnused() {
	s.gone.Store(true)
	if s.refs.Load() == 0 {
		s.closeFile()
	}
}

func (s *segment) closeFile() {
	s.close.Do(func() { _ = s.f.Close() }) // all writes were synced
}

// removeFiles deletes the segment's files.
func (s *segment) removeFiles() error {
	if err := os.Remove(s.path); err != nil {
		return fmt.Errorf("remove segment: %w", err)
	}
	if err := os.Remove(sidecarPath(s.path)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove segment index: %w", err)
	}
	return osfile.SyncDir(filepath.Dir(s.path))
}
