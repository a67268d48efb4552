package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// A sidecar is an index file that lists the records of a closed segment, so that opening the store
// need not read the logs. It can be rebuilt from the segment.
const (
	sidecarMagic    = "weiridx\x01"
	sidecarPreamble = 40 // magic, salt, size of the segment, number of records
	sidecarEntry    = 40
)

// listing holds the encoded entries of a sidecar. It keeps them in chunks, because one long slice
// would be copied as it grows.
type listing struct{ pieces [][]byte }

// listingPiece is the size of one chunk of a listing, a whole number of entries.
const listingPiece = 1000 * sidecarEntry

func (l *listing) add(r scannedRecord) {
	n := len(l.pieces)
	if n == 0 || len(l.pieces[n-1]) == listingPiece {
		room := 16 * sidecarEntry // start small: an idle node's segments have few records
		if n > 0 {
			room = listingPiece
		}
		l.pieces = append(l.pieces, make([]byte, 0, room))
		n++
	}
	l.pieces[n-1] = appendEntry(l.pieces[n-1], r)
}

func appendEntry(b []byte, r scannedRecord) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(b, r.key.Job)
	b = le.AppendUint64(b, r.gen)
	b = le.AppendUint64(b, r.offsetField())
	b = le.AppendUint32(b, r.key.Attempt)
	b = le.AppendUint32(b, r.length)
	b = le.AppendUint32(b, r.pos)
	return le.AppendUint32(b, uint32(r.kind))
}

// writeSidecar writes the sidecar of a closed, durable segment and returns its size. Without a
// listing it scans the segment.
func writeSidecar(g *segment, size int64, l *listing) (n int64, err error) {
	if l == nil {
		res, err := scanSegment(g, size)
		if err != nil {
			return 0, err
		}
		l = new(listing)
		for _, r := range res.records {
			l.add(r)
		}
	}
	err = osfile.WriteWith(sidecarPath(g.path), fileMode, osfile.SoleWriter, func(f *os.File) (err error) {
		if n, err = l.writeTo(f, g.salt, size); err != nil {
			return err
		}
		return f.Sync() // No directory sync is needed: a sidecar that is lost in a crash is written again.
	})
	if err != nil {
		return 0, fmt.Errorf("write segment index: %w", err)
	}
	return n, nil
}

// writeTo writes the whole sidecar.
func (l *listing) writeTo(w io.Writer, s salt, size int64) (n int64, err error) {
	le := binary.LittleEndian
	lines := 0
	for _, p := range l.pieces {
		lines += len(p) / sidecarEntry
	}
	head := append([]byte(sidecarMagic), s[:]...)
	head = le.AppendUint64(head, uint64(size))
	head = le.AppendUint64(head, uint64(lines))
	sum := crc32.New(castagnoli)
	for _, p := range slices.Concat([][]byte{head}, l.pieces) {
		_, _ = sum.Write(p) // never fails
		if _, err := w.Write(p); err != nil {
			return n, err
		}
		n += int64(len(p))
	}
	_, err = w.Write(le.AppendUint32(nil, sum.Sum32()))
	return n + crc32.Size, err
}

// errNoSidecar means that no sidecar matches the segment, so it must be scanned.
var errNoSidecar = errors.New("no usable segment index")

// readSidecar returns a segment's salt and records from its sidecar, and the sidecar's own size. It
// returns errNoSidecar unless the sidecar is intact and was written for a segment of the given
// size.
func readSidecar(path string, size int64) (salt, []scannedRecord, int64, error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return salt{}, nil, 0, errNoSidecar
	}
	if err != nil {
		return salt{}, nil, 0, fmt.Errorf("read segment index: %w", err)
	}
	le := binary.LittleEndian
	body := len(data) - crc32.Size
	isIntact := body >= sidecarPreamble && string(data[:8]) == sidecarMagic && le.Uint32(data[body:]) == checksum(data[:body])
	if !isIntact {
		return salt{}, nil, 0, errNoSidecar
	}
	segmentSize := le.Uint64(data[24:])
	entryCount := le.Uint64(data[32:])
	if segmentSize != uint64(size) || entryCount != uint64(body-sidecarPreamble)/sidecarEntry {
		return salt{}, nil, 0, errNoSidecar
	}
	records := make([]scannedRecord, 0, le.Uint64(data[32:]))
	for e := data[sidecarPreamble:body]; len(e) >= sidecarEntry; e = e[sidecarEntry:] {
		off, plain := splitOffsetField(le.Uint64(e[16:]))
		records = append(records, scannedRecord{
			record: record{
				key:    store.Key{Job: le.Uint64(e), Attempt: le.Uint32(e[24:])},
				gen:    le.Uint64(e[8:]),
				off:    off,
				plain:  plain,
				length: le.Uint32(e[28:]),
				kind:   kind(le.Uint32(e[36:])),
			},
			pos: le.Uint32(e[32:]),
		})
	}
	return salt(data[8:24]), records, int64(len(data)), nil
}
