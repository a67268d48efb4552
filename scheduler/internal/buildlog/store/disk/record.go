package disk

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/crc32"

	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

type kind uint8

const (
	kindData     kind = 1 + iota // bytes of a log; off is their offset
	kindComplete                 // the log is complete; off is its length, and the data its digest
	kindDrop                     // invalidates all records of the key up to this generation
	kindExpire                   // like kindDrop, but the log is remembered as expired
	kindVoid                     // a record that was cancelled by overwriting its header
	kindEnd
)

const (
	headerSize = 48
	macSize    = 8
	// maxDataBytes is how many plain bytes of a log a record holds at most. A read always reads and
	// checks whole records.
	maxDataBytes = 64 << 10
	// maxStoredBytes is the largest record. A packed record holds a piece exactly as the worker
	// packed it.
	maxStoredBytes = logpack.MaxBytes
	// plainShift is the position, within a packed record's offset field, of the number of
	// unpacked bytes.
	plainShift = 40
)

// headerMark makes it cheap to search damaged bytes for the next header.
var headerMark = [3]byte{'w', 'r', 1}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// salt is random for each segment and secret. A build can write anything into its log, even the
// bytes of a forged record. Without the salt, the forged record fails its check when the store
// searches damaged bytes.
type salt [16]byte

// record is the header of a record in a segment. gen is the log's generation, which grows each time
// the key is dropped and written again.
type record struct {
	kind   kind
	key    store.Key
	gen    uint64
	off    int64
	plain  uint32 // unpacked size if the data is packed, otherwise 0
	length uint32 // size of the data as stored
	crc    uint32 // checksum of the data
}

func (r record) size() int64 { return headerSize + int64(r.length) }

// offsetField returns the offset field: the offset and, if the record is packed, its number of
// unpacked bytes.
func (r record) offsetField() uint64 { return uint64(r.off) | uint64(r.plain)<<plainShift }

func splitOffsetField(w uint64) (off int64, plain uint32) {
	return int64(w & (1<<plainShift - 1)), uint32(w >> plainShift)
}

// logBytes returns how many bytes of the log the record holds.
func (r record) logBytes() uint32 {
	if r.plain > 0 {
		return r.plain
	}
	return r.length
}

// encodeHeader writes the header for position pos of a segment.
func (r record) encodeHeader(h []byte, s *salt, pos uint32) {
	le := binary.LittleEndian
	le.PutUint64(h[8:], r.key.Job)
	le.PutUint64(h[16:], r.gen)
	le.PutUint64(h[24:], r.offsetField())
	le.PutUint32(h[32:], r.key.Attempt)
	le.PutUint32(h[36:], r.length)
	le.PutUint32(h[40:], r.crc)
	h[44] = byte(r.kind)
	copy(h[45:], headerMark[:])
	mac := headerMAC(h, s, pos)
	copy(h, mac[:])
}

// decodeHeader reads the header at position pos. It returns false if there is none.
func decodeHeader(h []byte, s *salt, pos uint32) (record, bool) {
	if len(h) < headerSize || [3]byte(h[45:48]) != headerMark {
		return record{}, false
	}
	if k := kind(h[44]); k == 0 || k >= kindEnd {
		return record{}, false
	}
	if headerMAC(h, s, pos) != [macSize]byte(h) {
		return record{}, false
	}
	le := binary.LittleEndian
	off, plain := splitOffsetField(le.Uint64(h[24:]))
	return record{
		kind:   kind(h[44]),
		key:    store.Key{Job: le.Uint64(h[8:]), Attempt: le.Uint32(h[32:])},
		gen:    le.Uint64(h[16:]),
		off:    off,
		plain:  plain,
		length: le.Uint32(h[36:]),
		crc:    le.Uint32(h[40:]),
	}, true
}

// headerMAC returns a salted hash that is valid only for this header, segment and position.
func headerMAC(h []byte, s *salt, pos uint32) [macSize]byte {
	var in [len(s) + 8 + headerSize - macSize]byte
	copy(in[:], s[:])
	binary.LittleEndian.PutUint64(in[len(s):], uint64(pos))
	copy(in[len(s)+8:], h[macSize:headerSize])
	sum := sha256.Sum256(in[:])
	return [macSize]byte(sum[:])
}

func checksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }
