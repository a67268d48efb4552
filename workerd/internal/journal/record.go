package journal

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// The file is a magic line with the format version, followed by records. A record is the length of its
// body and the body's CRC-32C (four bytes each, little-endian), then the body. A body is the kind (one
// byte) and the lease (a varint). kindSeen adds the job and attempt as varints, and kindResult adds
// the Outcome, which may begin with logBytesField. A new kind of record requires a new version.
const (
	magicName = "weir worker journal "
	version   = 1
	magic     = magicName + "1\n"
	headSize  = 8
	maxRecord = 64 << 10 // an Outcome is at most slightly over 5 KiB
)

// logBytesField holds the length of a result's log. Outcome reserves its number, so releases up to 0.10.0
// read it as an unknown field.
const logBytesField protowire.Number = 1000

// versionOf reads the version from a file's first line; 0: it has none.
func versionOf(b []byte) int {
	line, _, _ := bytes.Cut(b[:min(len(b), len(magicName)+10)], []byte("\n"))
	number, ok := bytes.CutPrefix(line, []byte(magicName))
	if !ok {
		return 0
	}
	n, err := strconv.ParseUint(string(number), 10, 31)
	if err != nil {
		return 0
	}
	return int(n)
}

type kind byte

const (
	kindFloor   kind = 1 // every lease up to this number counts as seen
	kindSeen    kind = 2 // a lease was given to this worker
	kindResult  kind = 3 // the attempt has ended; not acknowledged yet; replaces an earlier result
	kindSettled kind = 4 // the cluster has acknowledged or fenced the lease
)

type record struct {
	kind     kind
	lease    uint64
	job      uint64      // only for kindSeen
	attempt  uint32      // only for kindSeen
	outcome  *pb.Outcome // only for kindResult
	logBytes int64       // only for kindResult; 0: unknown
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (r record) appendTo(b []byte) ([]byte, error) {
	start := len(b)
	b = append(b, make([]byte, headSize)...)
	b = append(b, byte(r.kind))
	b = binary.AppendUvarint(b, r.lease)
	if r.kind == kindSeen {
		b = binary.AppendUvarint(b, r.job)
		b = binary.AppendUvarint(b, uint64(r.attempt))
	}
	if r.logBytes > 0 {
		b = protowire.AppendVarint(protowire.AppendTag(b, logBytesField, protowire.VarintType), uint64(r.logBytes))
	}
	if r.outcome != nil {
		var err error
		if b, err = (proto.MarshalOptions{Deterministic: true}).MarshalAppend(b, r.outcome); err != nil {
			return b[:start], fmt.Errorf("encode outcome of lease %d: %w", r.lease, err)
		}
	}
	body := b[start+headSize:]
	if len(body) > maxRecord {
		return b[:start], fmt.Errorf("encode outcome of lease %d: it has %d bytes, at most %d are allowed", r.lease, len(body), maxRecord)
	}
	binary.LittleEndian.PutUint32(b[start:], uint32(len(body)))
	binary.LittleEndian.PutUint32(b[start+4:], crc32.Checksum(body, castagnoli))
	return b, nil
}

// readRecord decodes the record at the start of b. ok is false if it is incomplete or
// damaged.
func readRecord(b []byte) (r record, size int, ok bool) {
	if len(b) < headSize {
		return r, 0, false
	}
	n := binary.LittleEndian.Uint32(b)
	if n < 2 || n > maxRecord || int(n) > len(b)-headSize {
		return r, 0, false
	}
	body := b[headSize : headSize+n]
	if crc32.Checksum(body, castagnoli) != binary.LittleEndian.Uint32(b[4:]) {
		return r, 0, false
	}
	if !r.decodeBody(body) {
		return record{}, 0, false
	}
	return r, headSize + int(n), true
}

// decodeBody decodes a body whose checksum is right.
func (r *record) decodeBody(body []byte) bool {
	rest := body[1:]
	number := func() uint64 {
		v, n := binary.Uvarint(rest)
		if n <= 0 {
			rest = nil
			return 0
		}
		rest = rest[n:]
		return v
	}
	r.kind = kind(body[0])
	r.lease = number()
	switch r.kind {
	case kindFloor, kindSettled:
	case kindSeen:
		r.job = number()
		r.attempt = uint32(number())
	case kindResult:
		if field, wireType, n := protowire.ConsumeTag(rest); field == logBytesField && wireType == protowire.VarintType {
			rest = rest[n:]
			r.logBytes = int64(number())
		}
		r.outcome = new(pb.Outcome)
		return rest != nil && proto.Unmarshal(rest, r.outcome) == nil
	default:
		return false
	}
	return rest != nil
}

// readAll finds every intact record in b. After damage it searches byte by byte for the next one,
// since an intact record is valid whatever was lost before it. damage is the offset of the first
// unreadable byte that has an intact record after it, or -1. end is where the last intact record ends.
func readAll(b []byte) (found []record, damage, end int) {
	damage = -1
	bad := -1
	for at := 0; at < len(b); {
		r, size, ok := readRecord(b[at:])
		if !ok {
			if bad < 0 {
				bad = at
			}
			at++
			continue
		}
		if bad >= 0 && damage < 0 {
			damage = bad
		}
		bad = -1
		found = append(found, r)
		at += size
		end = at
	}
	return found, damage, end
}
