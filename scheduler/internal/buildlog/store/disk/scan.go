package disk

import (
	"bufio"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/logpack"
)

// scanWindow is how much of a segment is in memory at a time. It fits the largest record.
const scanWindow = 2 * maxStoredBytes

// scannedRecord is a record and its position in the segment.
type scannedRecord struct {
	record
	pos uint32
}

// damagedRange is a part of a segment without a valid record.
type damagedRange struct {
	pos, size int64
}

// scanResult is what a segment holds. Bytes after end are a torn tail.
type scanResult struct {
	records []scannedRecord
	damaged []damagedRange
	end     int64
}

// scanSegment reads and checks a whole segment. It reports invalid bytes between records as damage.
// Invalid bytes at the end are treated as a write that a crash cut off.
func scanSegment(g *segment, size int64) (scanResult, error) {
	res := scanResult{end: preambleSize}
	r := bufio.NewReaderSize(io.NewSectionReader(g.f, preambleSize, size-preambleSize), scanWindow)
	for pos := int64(preambleSize); pos < size; {
		rec, ok, err := peekRecord(r, g, pos)
		if err != nil {
			return res, fmt.Errorf("scan segment %s at %d: %w", g.path, pos, err)
		}
		step := int64(1)
		if ok {
			if res.end < pos {
				res.damaged = append(res.damaged, damagedRange{res.end, pos - res.end})
			}
			res.records = append(res.records, scannedRecord{rec, uint32(pos)})
			step = rec.size()
			res.end = pos + step
		}
		n, err := r.Discard(int(step))
		if err != nil && err != io.EOF {
			return res, fmt.Errorf("scan segment %s at %d: %w", g.path, pos, err)
		}
		if n == 0 {
			break // the file has become shorter
		}
		pos += int64(n)
	}
	return res, nil
}

// peekRecord returns the record at the reader's position, if it is complete.
func peekRecord(r *bufio.Reader, g *segment, pos int64) (record, bool, error) {
	h, err := r.Peek(headerSize)
	if err != nil {
		return record{}, false, ignoreEOF(err)
	}
	rec, ok := decodeHeader(h, &g.salt, uint32(pos))
	if !ok || rec.length > maxStoredBytes || rec.plain > logpack.MaxBytes {
		return record{}, false, nil
	}
	whole, err := r.Peek(int(rec.size()))
	if err != nil {
		return record{}, false, ignoreEOF(err)
	}
	return rec, checksum(whole[headerSize:]) == rec.crc, nil
}

func ignoreEOF(err error) error {
	if err == io.EOF {
		return nil
	}
	return err
}
