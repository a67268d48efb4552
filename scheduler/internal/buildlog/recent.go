package buildlog

import "github.com/weirbuild/weir/scheduler/internal/buildlog/store"

const (
	// recentBytes is the size of the largest plain chunk that is cached in memory. There are
	// thousands of small chunks, and each would otherwise be read from disk for each peer.
	recentBytes = 4 << 10
	// Limits on the packed pieces kept in memory, per log and for all logs.
	recentPacked = 1 << 20
	recentTotal  = 64 << 20
)

// recent caches the latest chunks of a log as received, for peers and for readers that follow.
type recent struct {
	end    int64 // log offset at which data ends
	data   []byte
	packed []piecePacked // sorted by offset
	held   int           // total size of packed
}

type piecePacked struct {
	from, end int64
	data      []byte
}

// cacheChunk adds a chunk to its flow's cache of recent chunks. mu is held.
func (t *term) cacheChunk(f *flow, c delivery) {
	end := c.Offset + c.size
	f.recent.end = 0
	f.recent.data = nil
	switch r := &f.recent; {
	case len(c.Packed) > 0:
		if n := len(r.packed); n > 0 && r.packed[n-1].end > c.Offset {
			t.forgetRecent(f) // the worker is resending earlier bytes
		}
		if t.recent+len(c.Packed) > recentTotal {
			return
		}
		r.packed = append(r.packed, piecePacked{c.Offset, end, c.Packed})
		r.held += len(c.Packed)
		t.recent += len(c.Packed)
		for r.held > recentPacked {
			n := len(r.packed[0].data)
			r.held -= n
			t.recent -= n
			r.packed[0] = piecePacked{}
			r.packed = r.packed[1:]
		}
	case len(c.Data) <= recentBytes:
		r.end = end
		r.data = c.Data
	}
}

// forgetRecent frees the memory of a log that ends or starts over. mu is held.
func (t *term) forgetRecent(f *flow) {
	t.recent -= f.recent.held
	f.recent = recent{}
}

// plainAt returns n bytes from an offset, or nil if they are not in memory.
func (r *recent) plainAt(offset, n int64) []byte {
	from := offset - (r.end - int64(len(r.data)))
	if n == 0 || from < 0 || offset+n > r.end {
		return nil
	}
	return r.data[from : from+n]
}

// pieceAt returns the cached packed piece that begins at offset, if any. next is the start of the
// first cached piece at or after offset, or 0 if there is none.
func (r *recent) pieceAt(offset int64) (p piecePacked, next int64) {
	for i := len(r.packed) - 1; i >= 0 && r.packed[i].from >= offset; i-- {
		p = r.packed[i]
		next = r.packed[i].from
	}
	if next != offset {
		p = piecePacked{}
	}
	return p, next
}

// cutAt returns the next n bytes of the log at offset: a cached packed piece, or up to most plain
// bytes from the cache. If packed and plain are both nil, the caller must read n bytes from the
// store. mu is held.
func (f *flow) cutAt(offset, limit int64) (n int64, packed, plain []byte) {
	p, next := f.recent.pieceAt(offset)
	switch {
	case p.data != nil:
		return p.end - p.from, p.data, nil
	case next > offset:
		limit = min(limit, next-offset)
	}
	n = min(f.end-offset, limit)
	return n, nil, f.recent.plainAt(offset, n)
}

// cachedPiece returns the packed piece of a log that begins at an offset, and how many bytes of the
// log it holds.
func (t *term) cachedPiece(key store.Key, offset int64) ([]byte, int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.flows[key]
	if f == nil {
		return nil, 0
	}
	p, _ := f.recent.pieceAt(offset)
	return p.data, p.end - p.from
}
