package disk

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// opener opens a segment's file. Tests replace it to make writes fail.
type opener func(path string, flag int) (file, error)

// maxBatchBytes is how many bytes of a log one write takes at most.
const maxBatchBytes = 1 << 20

// writebackBytes is how much is written before writeback starts, even if nobody has called Sync.
// Otherwise a large log would reach the disk all at once when it is completed, and delay the Raft
// log's writes.
const writebackBytes = 2 << 20

// After a flush, the writer pauses for flushPauseFactor times as long as the flush took, up to
// maxFlushPause. This leaves the disk to other users, above all the Raft log. The delay is cheap:
// only workers wait for logs to be durable, and the next flush then serves more of them.
const (
	flushPauseFactor = 4
	maxFlushPause    = 20 * time.Millisecond
)

// writer appends records to the active segment. The records can be read at once, and are durable
// after a flush.
//
// Lock order: shard, writer, Store.mu.
type writer struct {
	store *Store

	mu         sync.Mutex
	active     *segment
	dirty      []*segment  // written to since the last flush began
	newDir     bool        // a segment was created since the last flush began
	running    *flush      // the flush in progress, or nil
	pausing    bool        // the writer is in the pause after a flush
	next       *flush      // starts after the running flush and the pause; nil: not requested
	broken     error       // a flush failed: nothing is written until repair succeeds
	failed     atomic.Bool // broken != nil, readable without the lock
	lastRepair time.Time   // when repair last ran
	closed     bool
	buf        []byte
}

// flush is one fsync of the written segments, shared by all callers that wait for it.
type flush struct {
	done chan struct{}
	err  error // set before done is closed
}

// frame is a record to write, with its data.
type frame struct {
	record
	data []byte
}

// writeFrames appends frames without a gap and returns the place of the first. If it fails, nothing
// was written.
func (w *writer) writeFrames(frames ...frame) (place, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.checkUsable(); err != nil {
		return place{}, err
	}
	var total int64
	for i := range frames {
		frames[i].length = uint32(len(frames[i].data))
		frames[i].crc = checksum(frames[i].data)
		total += frames[i].size()
	}
	if err := w.makeRoom(total); err != nil {
		return place{}, err
	}
	g := w.active
	w.buf = w.buf[:0]
	for _, f := range frames {
		at := len(w.buf)
		w.buf = append(w.buf, make([]byte, headerSize)...)
		f.encodeHeader(w.buf[at:], &g.salt, uint32(g.size)+uint32(at))
		w.buf = append(w.buf, f.data...)
	}
	if _, err := g.f.WriteAt(w.buf, g.size); err != nil {
		// The next write overwrites the partial data anyway. Truncate in case there is no next
		// write.
		return place{}, diskError("write to segment "+g.path, errors.Join(err, g.f.Truncate(g.size)))
	}
	at := place{g.id, uint32(g.size)}
	g.addToListing(frames)
	g.size += total
	if n := g.size - g.writebackFrom; n >= writebackBytes {
		g.f.StartWriteback(g.writebackFrom, n)
		g.writebackFrom = g.size
	}
	if len(w.dirty) == 0 || w.dirty[len(w.dirty)-1] != g {
		w.dirty = append(w.dirty, g)
	}
	return at, nil
}

// addToListing records in the segment's listing the frames that were just written at its end.
func (s *segment) addToListing(frames []frame) {
	if s.listing == nil {
		return
	}
	pos := uint32(s.size)
	for _, f := range frames {
		s.listing.add(scannedRecord{f.record, pos})
		pos += uint32(f.size())
	}
}

func (w *writer) checkUsable() error {
	if w.closed {
		return store.ErrClosed
	}
	return w.broken
}

// makeRoom starts a new active segment if size more bytes do not fit in the current segment.
func (w *writer) makeRoom(size int64) error {
	if w.active != nil && (w.active.size+size <= w.store.opts.SegmentBytes || w.active.size == preambleSize) {
		return nil
	}
	s := w.store
	s.mu.Lock()
	id := s.ix.nextSeg
	s.mu.Unlock()
	g, err := createSegment(s.opts.open, s.opts.Dir, id)
	if err != nil {
		return diskError("begin segment", err)
	}
	s.mu.Lock()
	s.ix.segs[id] = g
	s.ix.nextSeg = id + 1
	if w.active != nil {
		w.active.closed = true
	}
	s.mu.Unlock()
	w.active = g
	w.newDir = true
	syncs.Wake(s.work)
	return nil
}

// requestFlush returns the flush that covers everything written so far, or nil if all of it is durable.
func (w *writer) requestFlush() (*flush, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.checkUsable(); err != nil {
		return nil, err
	}
	return w.requestFlushLocked(), nil
}

func (w *writer) requestFlushLocked() *flush {
	if len(w.dirty) == 0 && !w.newDir {
		return w.running
	}
	if w.next == nil {
		w.next = &flush{done: make(chan struct{})}
	}
	f := w.next
	if w.running == nil && !w.pausing {
		w.startFlush()
	}
	return f
}

// flushTarget is a segment, and how much of it a flush covers.
type flushTarget struct {
	seg  *segment
	size int64
}

// startFlush begins the next flush. The writer is locked.
func (w *writer) startFlush() {
	f := w.next
	newDir := w.newDir
	var targets []flushTarget
	for _, g := range w.dirty {
		targets = append(targets, flushTarget{g, g.size})
	}
	w.running = f
	w.next = nil
	w.dirty = nil
	w.newDir = false
	ix := w.store.beginIndexSync()
	w.store.flushes.Go(func() {
		begun := time.Now()
		f.err = w.syncTargets(targets, newDir)
		w.finishFlush(f, targets, ix)
		time.Sleep(min(flushPauseFactor*time.Since(begun), maxFlushPause))
		w.endPause()
	})
}

// endPause starts the flush that callers requested during the pause.
func (w *writer) endPause() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pausing = false
	if w.next != nil {
		w.startFlush()
	}
}

func (w *writer) syncTargets(targets []flushTarget, newDir bool) error {
	defer w.store.metrics.timeSync()()
	for _, t := range targets {
		if err := t.seg.f.Datasync(); err != nil {
			return diskError("sync segment "+t.seg.path, err)
		}
	}
	if newDir {
		if err := osfile.SyncDir(w.store.opts.Dir); err != nil {
			return diskError("sync directory "+w.store.opts.Dir, err)
		}
	}
	return nil
}

func (w *writer) finishFlush(f *flush, targets []flushTarget, ix *index) {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer close(f.done)
	w.running = nil
	w.pausing = true
	if f.err != nil {
		// The kernel forgets which pages it failed to write, so the page cache may show data that is not on
		// the disk. Only data that was durable before can be trusted.
		w.broken = f.err
		w.failed.Store(true)
		if w.next != nil {
			w.next.err = f.err
			close(w.next.done)
			w.next = nil
		}
		return
	}
	for _, t := range targets {
		t.seg.durable = max(t.seg.durable, t.size)
	}
	w.store.endIndexSync(ix)
}

// diskError adds the failed operation to err, and wraps ErrFull if the disk is full.
func diskError(what string, err error) error {
	if syserr.IsDiskFull(err) {
		return fmt.Errorf("%s: %w: %w", what, store.ErrFull, err)
	}
	return fmt.Errorf("%s: %w", what, err)
}
