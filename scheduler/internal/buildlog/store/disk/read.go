package disk

import (
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// locatedRecord is a record with its segment and position. The segment's file stays open until
// seg.release is called.
type locatedRecord struct {
	record
	seg *segment
	pos uint32
}

var (
	buffers = sync.Pool{New: func() any { return new([headerSize + maxDataBytes]byte) }}
	// Reading a packed record takes two buffers: one for the record and one for the unpacked
	// bytes.
	packedBuffers = sync.Pool{New: func() any { return new([headerSize + maxStoredBytes]byte) }}
	plainBuffers  = sync.Pool{New: func() any { return new([logpack.MaxBytes]byte) }}
)

// ReadAt implements [store.Store].
func (s *Store) ReadAt(k store.Key, p []byte, off int64) (int, error) {
	n, err := s.readAt(k, p, off)
	if err != nil && err != io.EOF {
		return n, fmt.Errorf("read log %v at %d: %w", k, off+int64(n), err)
	}
	return n, err
}

func (s *Store) readAt(k store.Key, p []byte, off int64) (n int, err error) {
	if off < 0 {
		return 0, errors.New("negative offset")
	}
	for n < len(p) {
		l, err := s.locatePiece(k, off+int64(n))
		if err != nil {
			return n, err
		}
		m, err := s.readPiece(l, p[n:], off+int64(n))
		n += m
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// readPiece copies one record's log bytes into p, starting at log offset off. It releases the
// segment.
func (s *Store) readPiece(l locatedRecord, p []byte, off int64) (int, error) {
	defer l.seg.release()
	if l.plain > 0 {
		return s.readPacked(l, p, off)
	}
	buf := buffers.Get().(*[headerSize + maxDataBytes]byte)
	defer buffers.Put(buf)
	data, err := s.readInto(buf[:], l)
	if err != nil {
		return 0, err
	}
	return copy(p, data[off-l.off:]), nil
}

// readPacked is readPiece for a packed record.
func (s *Store) readPacked(l locatedRecord, p []byte, off int64) (int, error) {
	buf := packedBuffers.Get().(*[headerSize + maxStoredBytes]byte)
	defer packedBuffers.Put(buf)
	packed, err := s.readInto(buf[:], l)
	if err != nil {
		return 0, err
	}
	room := plainBuffers.Get().(*[logpack.MaxBytes]byte)
	defer plainBuffers.Put(room)
	data, err := logpack.Unpack(room[:], packed)
	if err != nil || len(data) != int(l.plain) {
		s.markDamaged(l)
		return 0, fmt.Errorf("segment %s at %d: %w", l.seg.path, l.pos, store.ErrDamaged)
	}
	return copy(p, data[off-l.off:]), nil
}

// PackedAt implements [store.Store].
func (s *Store) PackedAt(k store.Key, off int64) (packed []byte, n int64, err error) {
	l, err := s.locatePiece(k, off)
	switch {
	case err == io.EOF:
		return nil, 0, nil
	case err != nil:
		return nil, 0, fmt.Errorf("read log %v at %d: %w", k, off, err)
	}
	defer l.seg.release()
	if l.plain == 0 || l.off != off {
		return nil, 0, nil
	}
	if packed, err = s.readRecord(l); err != nil {
		return nil, 0, fmt.Errorf("read log %v at %d: %w", k, off, err)
	}
	return packed, int64(l.plain), nil
}

// locatePiece returns the piece that holds the byte at off, or io.EOF at the end of the log.
func (s *Store) locatePiece(k store.Key, off int64) (locatedRecord, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	e := s.ix.logs[k]
	if e == nil {
		return locatedRecord{}, s.ix.missingLogError(k)
	}
	if off >= e.size {
		return locatedRecord{}, io.EOF
	}
	p, ok := e.findPiece(off)
	g := s.ix.segs[p.at.seg]
	if !ok || g == nil {
		return locatedRecord{}, store.ErrDamaged
	}
	g.acquire()
	return locatedRecord{p.toRecord(kindData, k, e.gen), g, p.at.pos}, nil
}

func (s *Store) locateCompletion(k store.Key) (locatedRecord, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	e := s.ix.logs[k]
	if e == nil {
		return locatedRecord{}, s.ix.missingLogError(k)
	}
	g := s.ix.segs[e.completion.seg]
	if g == nil {
		return locatedRecord{}, store.ErrDamaged
	}
	g.acquire()
	return locatedRecord{
		record{kind: kindComplete, key: k, gen: e.gen, off: e.size, length: uint32(len(store.Digest{}))},
		g,
		e.completion.pos,
	}, nil
}

func (ix *index) missingLogError(k store.Key) error {
	if ix.closed {
		return store.ErrClosed
	}
	if _, ok := ix.expired[k]; ok {
		return store.ErrExpired
	}
	return store.ErrNotFound
}

// readRecord returns the data of a record after checking it.
func (s *Store) readRecord(l locatedRecord) ([]byte, error) {
	return s.readInto(make([]byte, l.size()), l)
}

func (s *Store) readInto(buf []byte, l locatedRecord) ([]byte, error) {
	buf = buf[:l.size()]
	if _, err := l.seg.f.ReadAt(buf, int64(l.pos)); err != nil && err != io.EOF {
		return nil, fmt.Errorf("read segment %s at %d: %w", l.seg.path, l.pos, err)
	}
	have, ok := decodeHeader(buf, &l.seg.salt, l.pos)
	want := l.record
	want.crc = have.crc
	if !ok || have != want || checksum(buf[headerSize:]) != have.crc {
		s.markDamaged(l)
		return nil, fmt.Errorf("segment %s at %d: %w", l.seg.path, l.pos, store.ErrDamaged)
	}
	return buf[headerSize:], nil
}

// markDamaged remembers that a log has lost bytes, and writes a log line the first time.
func (s *Store) markDamaged(l locatedRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.ix.logs[l.key]
	if e == nil || e.gen != l.gen || e.damaged {
		return
	}
	e.damaged = true
	s.metrics.countDamaged()
	s.opts.Logger.Error("log is damaged; drop it and copy it again", "log", l.key, "segment", l.seg.path, "position", l.pos)
}
