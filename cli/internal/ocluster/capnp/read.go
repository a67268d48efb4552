package capnp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
)

// A message consists of segments of 8-byte words. A struct has a data section followed by pointers. A pointer
// is one word, whose lowest two bits give its kind:
//  - 0, a struct. Bits 2-31 are the signed offset in words, 32-47 the words of data, 48-63 the pointers.
//  - 1, a list. Bits 2-31 are the offset, 32-34 the code for the elements' size, 35-63 the count.
//  - 2, a far pointer. Bits 32-63 name a segment, and 3-31 the word there at which a landing pad begins.
//    The pad is the real pointer. If bit 2 is set, it is a second far pointer followed by a tag, which
//    describes the target as a pointer would.
//  - 3, a capability. Bits 32-63 are its index in the message's table.
//
// A target is checked against its segment and charged to the read budget when its pointer is followed. The
// methods of Pointer and Struct rely on that check.

// Limits on incoming messages.
const (
	MaxBytes    = 8 << 20 // total size of all segments
	maxSegments = 64
	maxDepth    = 40

	// maxAmplification limits the data read, as a multiple of the message's size, since pointers may
	// overlap.
	maxAmplification = 4
)

const wordSize = 8

var (
	errBounds        = errors.New("a pointer is out of bounds")
	errDepth         = fmt.Errorf("pointers are nested more than %d deep", maxDepth)
	errAmplification = fmt.Errorf("reading its pointers would take more than %d times the size of the message", maxAmplification)
)

// Message is a received message. It is not safe for concurrent use. Malformed fields read as absent,
// and Err reports the problem.
type Message struct {
	segments   [][]byte
	readBudget int // words that may still be read
	err        error
}

// Read reads one message from a stream. It returns io.EOF if the stream ends before a message begins.
func Read(r io.Reader) (*Message, error) {
	var first [wordSize]byte
	if _, err := io.ReadFull(r, first[:]); err != nil {
		return nil, err
	}
	count := int64(binary.LittleEndian.Uint32(first[:4])) + 1
	if count > maxSegments {
		return nil, fmt.Errorf("read message: %d segments; the limit is %d", count, maxSegments)
	}
	table := make([]byte, 4*(count/2*2)) // the rest of the segment table, with its padding
	if _, err := io.ReadFull(r, table); err != nil {
		return nil, truncatedError(err)
	}
	table = append(first[4:], table...)
	total := int64(0)
	for i := range count {
		total += wordSize * int64(binary.LittleEndian.Uint32(table[4*i:]))
	}
	if total > MaxBytes {
		return nil, fmt.Errorf("read message: %d bytes; the limit is %d", total, MaxBytes)
	}
	all := make([]byte, total)
	if _, err := io.ReadFull(r, all); err != nil {
		return nil, truncatedError(err)
	}
	m := &Message{readBudget: maxAmplification*len(all)/wordSize + wordSize}
	for i := range count {
		size := wordSize * int(binary.LittleEndian.Uint32(table[4*i:]))
		m.segments = append(m.segments, all[:size:size])
		all = all[size:]
	}
	return m, nil
}

func truncatedError(err error) error {
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("read message: %w", err)
}

// Err returns the first problem found in the parts read so far.
func (m *Message) Err() error { return m.err }

// Size is the message's size in bytes.
func (m *Message) Size() int {
	n := 0
	for _, s := range m.segments {
		n += len(s)
	}
	return n
}

// Root is the message's first pointer.
func (m *Message) Root() Pointer {
	if len(m.segments[0]) < wordSize {
		m.setError(errBounds)
		return Pointer{}
	}
	return m.followPointer(0, 0, 0)
}

func (m *Message) setError(err error) {
	if m.err == nil {
		m.err = fmt.Errorf("malformed message: %w", err)
	}
}

// chargeBudget deducts words from the read budget and reports whether the budget covered them.
func (m *Message) chargeBudget(words int) bool {
	m.readBudget = max(m.readBudget-max(words, 1), -1)
	if m.readBudget < 0 {
		m.setError(errAmplification)
	}
	return m.readBudget >= 0
}

type kind uint8

const (
	kindNull kind = iota
	kindStruct
	kindList
	kindCapability
)

// Pointer is the target of a pointer field. The zero Pointer is a null pointer.
type Pointer struct {
	m        *Message
	kind     kind
	depth    int
	segment  int
	at       int // byte offset of the struct, or of the list's first element
	data     int // size in bytes of the data section of the struct or of each element
	pointers int // number of pointers in the struct or in each element
	count    int // elements of the list, or the capability's index
	size     int // the element size code in the list's pointer
}

// followPointer follows the pointer at a byte offset in a segment.
func (m *Message) followPointer(segment, at, depth int) Pointer {
	if depth > maxDepth {
		m.setError(errDepth)
		return Pointer{}
	}
	value, ok := m.readWord(segment, at)
	if !ok || value == 0 {
		return Pointer{}
	}
	if value&3 == 2 {
		return m.followFarPointer(value, depth)
	}
	return m.followNearPointer(value, segment, at+wordSize, depth)
}

func (m *Message) readWord(segment, at int) (uint64, bool) {
	if !m.isInSegment(segment, at, wordSize) {
		m.setError(errBounds)
		return 0, false
	}
	return binary.LittleEndian.Uint64(m.segments[segment][at:]), true
}

// isInSegment reports whether the segment exists, and has size bytes at the offset.
func (m *Message) isInSegment(segment, at, size int) bool {
	if segment < 0 || segment >= len(m.segments) {
		return false
	}
	return at >= 0 && at+size <= len(m.segments[segment])
}

// followFarPointer follows a pointer into another segment, by way of a landing pad there.
func (m *Message) followFarPointer(value uint64, depth int) Pointer {
	segment := int(value >> 32)
	pad := wordsToBytes(int(uint32(value) >> 3))
	target, ok := m.readWord(segment, pad)
	if !ok || !m.chargeBudget(1) {
		return Pointer{}
	}
	if value&4 == 0 {
		if target&3 == 2 {
			m.setError(errors.New("a far pointer points to another far pointer"))
			return Pointer{}
		}
		return m.followNearPointer(target, segment, pad+wordSize, depth)
	}
	tag, ok := m.readWord(segment, pad+wordSize)
	if !ok {
		return Pointer{}
	}
	if target&7 != 2 || tag&3 > 1 || uint32(tag)>>2 != 0 {
		m.setError(errors.New("invalid double far pointer"))
		return Pointer{}
	}
	return m.followNearPointer(tag, int(target>>32), wordsToBytes(int(uint32(target)>>3)), depth)
}

// followNearPointer reads a pointer whose offset counts from base.
func (m *Message) followNearPointer(value uint64, segment, base, depth int) Pointer {
	p := Pointer{m: m, depth: depth, segment: segment, at: base + wordsToBytes(int(int32(uint32(value))>>2))}
	words := 0
	switch value & 3 {
	case 0:
		p.kind = kindStruct
		p.data = int(uint16(value>>32)) * wordSize
		p.pointers = int(uint16(value >> 48))
		words = p.data/wordSize + p.pointers
	case 1:
		words = m.readListShape(&p, int(value>>32)&7, int(value>>35))
		if words < 0 {
			return Pointer{}
		}
	default:
		if uint32(value) != 3 {
			m.setError(errors.New("unknown kind of pointer"))
			return Pointer{}
		}
		return Pointer{m: m, kind: kindCapability, count: int(min(value>>32, math.MaxInt32))}
	}
	if !m.isInSegment(segment, p.at, wordsToBytes(words)) {
		m.setError(errBounds)
		return Pointer{}
	}
	if !m.chargeBudget(words) {
		return Pointer{}
	}
	return p
}

// readListShape reads a list's shape and returns its size in words, or -1.
func (m *Message) readListShape(p *Pointer, size, count int) int {
	p.kind = kindList
	p.count = count
	p.size = size
	switch size {
	case 0: // void elements take no space in the message, but take time to read
		if !m.chargeBudget(wordsToBytes(count)) {
			return -1
		}
		return 0
	case 1: // bits
		return (count + 63) / 64
	case 2, 3, 4, 5: // 1, 2, 4 or 8 bytes
		p.data = 1 << (size - 2)
	case 6: // pointers
		p.pointers = 1
	case 7: // structs; count is their total size in words, and a tag before them has their number and shape
		tag, ok := m.readWord(p.segment, p.at)
		if !ok {
			return -1
		}
		p.at += wordSize
		p.count = int(uint32(tag) >> 2)
		p.data = int(uint16(tag>>32)) * wordSize
		p.pointers = int(uint16(tag >> 48))
		each := p.data/wordSize + p.pointers
		isMalformed := tag&3 != 0 || int64(p.count)*int64(each) > int64(count)
		if isMalformed || (each == 0 && !m.chargeBudget(wordsToBytes(p.count))) {
			m.setError(errors.New("invalid list of structs"))
			return -1
		}
		return count
	}
	return int((int64(p.count)*int64(p.data+p.pointers*wordSize) + wordSize - 1) / wordSize)
}

// wordsToBytes converts a number from a message. It caps the result far beyond the size of any
// message, so that sums do not overflow a 32-bit int.
func wordsToBytes(words int) int {
	const maxWords = 1 << 26
	return min(max(words, -maxWords), maxWords) * wordSize
}

// Struct returns the struct that p points to, or an empty struct if there is none.
func (p Pointer) Struct() Struct {
	if p.kind != kindStruct {
		p.failWrongKind("struct")
		return Struct{}
	}
	return Struct(p)
}

func (p Pointer) failWrongKind(want string) {
	if p.kind != kindNull {
		p.m.setError(fmt.Errorf("expected a pointer to a %s", want))
	}
}

// Capability returns the index of a capability in the message's table.
func (p Pointer) Capability() (index int, ok bool) {
	if p.kind != kindCapability {
		p.failWrongKind("capability")
		return 0, false
	}
	return p.count, true
}

// Bytes returns a list of bytes. It shares the message's memory.
func (p Pointer) Bytes() []byte {
	if p.kind != kindList || p.data != 1 || p.pointers != 0 {
		p.failWrongKind("list of bytes")
		return nil
	}
	return p.m.segments[p.segment][p.at : p.at+p.count : p.at+p.count]
}

// Text returns a text without its terminating NUL.
func (p Pointer) Text() string {
	b := p.Bytes()
	if len(b) == 0 {
		return ""
	}
	if b[len(b)-1] != 0 {
		p.m.setError(errors.New("a text does not end with a NUL"))
		return ""
	}
	return string(b[:len(b)-1])
}

// Structs iterates over a list of structs.
func (p Pointer) Structs() iter.Seq[Struct] {
	return func(yield func(Struct) bool) {
		if p.kind != kindList || p.size == 1 {
			p.failWrongKind("list of structs")
			return
		}
		s := Struct{m: p.m, kind: kindStruct, depth: p.depth, segment: p.segment, at: p.at, data: p.data, pointers: p.pointers}
		for range p.count {
			if !yield(s) {
				return
			}
			s.at += s.data + s.pointers*wordSize
		}
	}
}

// Texts returns a list of texts.
func (p Pointer) Texts() []string {
	if p.kind == kindList && p.pointers == 0 && p.count > 0 {
		p.failWrongKind("list of texts")
		return nil
	}
	var all []string
	for s := range p.Structs() {
		all = append(all, s.Pointer(0).Text())
	}
	return all
}

// Struct is a struct of a message. Fields beyond its end read as zero: the peer may know an
// older schema.
type Struct Pointer

func (s Struct) dataBytes(at, size int) []byte {
	if at < 0 || at+size > s.data {
		return make([]byte, 8)
	}
	return s.m.segments[s.segment][s.at+at : s.at+at+size]
}

// Uint16 reads the field at a byte offset in the data section.
func (s Struct) Uint16(at int) uint16 { return binary.LittleEndian.Uint16(s.dataBytes(at, 2)) }

// Uint32 reads the field at a byte offset in the data section.
func (s Struct) Uint32(at int) uint32 { return binary.LittleEndian.Uint32(s.dataBytes(at, 4)) }

// Uint64 reads the field at a byte offset in the data section.
func (s Struct) Uint64(at int) uint64 { return binary.LittleEndian.Uint64(s.dataBytes(at, 8)) }

// Bit reads the field at a bit offset in the data section.
func (s Struct) Bit(n int) bool { return s.dataBytes(n/8, 1)[0]>>(n%8)&1 != 0 }

// Pointer reads a pointer field.
func (s Struct) Pointer(i int) Pointer {
	if i < 0 || i >= s.pointers {
		return Pointer{}
	}
	return s.m.followPointer(s.segment, s.at+s.data+i*wordSize, s.depth+1)
}
