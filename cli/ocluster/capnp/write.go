package capnp

import (
	"encoding/binary"
	"math"
)

// Writer makes a message of one segment.
type Writer struct {
	buf []byte // with the frame
}

// frame is the size of a frame for one segment, in bytes.
const frame = 8

// NewWriter returns a message whose root is a struct of that size.
func NewWriter(data, pointers int) (*Writer, Builder) {
	w := &Writer{buf: make([]byte, frame+word, 256)}
	return w, w.structAt(frame, data, pointers)
}

// Bytes returns the message as it travels.
func (w *Writer) Bytes() []byte {
	binary.LittleEndian.PutUint32(w.buf[4:], uint32((len(w.buf)-frame)/word))
	return w.buf
}

// Message returns the message to read, which must not be written any more.
func (w *Writer) Message() *Message {
	return &Message{segments: [][]byte{w.buf[frame:]}, left: math.MaxInt}
}

func (w *Writer) grow(words int) (at int) {
	at = len(w.buf)
	w.buf = append(w.buf, make([]byte, words*word)...)
	return at
}

func (w *Writer) put(at int, v uint64) { binary.LittleEndian.PutUint64(w.buf[at:], v) }

// point writes a pointer to what begins at a byte.
func (w *Writer) point(from, to int, kind, rest uint64) {
	w.put(from, uint64(uint32((to-from-word)/word)<<2)|kind|rest<<32)
}

func (w *Writer) structAt(pointer, data, pointers int) Builder {
	at := w.grow(data + pointers)
	if data+pointers == 0 { // an offset of -1 tells it from a null pointer
		at = pointer
	}
	w.point(pointer, at, 0, uint64(data)|uint64(pointers)<<16)
	return Builder{w, at, data * word}
}

func (w *Writer) bytesAt(pointer int, b []byte, nul int) {
	n := len(b) + nul
	at := w.grow((n + word - 1) / word)
	copy(w.buf[at:], b)
	w.point(pointer, at, 1, 2|uint64(n)<<3)
}

// Builder fills in a struct. A field is named by its place, as in [Struct].
type Builder struct {
	w    *Writer
	at   int
	data int
}

// SetUint16 sets a field by its byte in the data section.
func (b Builder) SetUint16(at int, v uint16) { binary.LittleEndian.PutUint16(b.w.buf[b.at+at:], v) }

// SetUint32 sets a field by its byte in the data section.
func (b Builder) SetUint32(at int, v uint32) { binary.LittleEndian.PutUint32(b.w.buf[b.at+at:], v) }

// SetUint64 sets a field by its byte in the data section.
func (b Builder) SetUint64(at int, v uint64) { binary.LittleEndian.PutUint64(b.w.buf[b.at+at:], v) }

// SetBit sets a field by its bit in the data section.
func (b Builder) SetBit(n int, v bool) {
	if v {
		b.w.buf[b.at+n/8] |= 1 << (n % 8)
	}
}

func (b Builder) pointer(i int) int { return b.at + b.data + i*word }

// SetText sets a pointer field to a text.
func (b Builder) SetText(i int, s string) { b.w.bytesAt(b.pointer(i), []byte(s), 1) }

// SetBytes sets a pointer field to a list of bytes.
func (b Builder) SetBytes(i int, v []byte) { b.w.bytesAt(b.pointer(i), v, 0) }

// SetCapability sets a pointer field to the capability at an index of the message's table.
func (b Builder) SetCapability(i, index int) { b.w.put(b.pointer(i), 3|uint64(index)<<32) }

// Struct sets a pointer field to a new struct.
func (b Builder) Struct(i, data, pointers int) Builder {
	return b.w.structAt(b.pointer(i), data, pointers)
}

// Structs sets a pointer field to a new list of structs.
func (b Builder) Structs(i, count, data, pointers int) []Builder {
	return b.w.structsAt(b.pointer(i), count, data, pointers)
}

func (w *Writer) structsAt(pointer, count, data, pointers int) []Builder {
	each := data + pointers
	at := w.grow(1 + count*each)
	w.point(pointer, at, 1, 7|uint64(count*each)<<3)
	w.put(at, uint64(count)<<2|uint64(data)<<32|uint64(pointers)<<48)
	all := make([]Builder, count)
	for i := range all {
		all[i] = Builder{w, at + word + i*each*word, data * word}
	}
	return all
}

// SetTexts sets a pointer field to a list of texts.
func (b Builder) SetTexts(i int, texts []string) {
	at := b.w.grow(len(texts))
	b.w.point(b.pointer(i), at, 1, 6|uint64(len(texts))<<3)
	for n, t := range texts {
		b.w.bytesAt(at+n*word, []byte(t), 1)
	}
}

// Copy sets a pointer field to a copy of what p points to, without its capabilities.
func (b Builder) Copy(i int, p Pointer) { b.w.copyAt(b.pointer(i), p) }

// CopyRoot makes a message whose root is a copy of what p points to, without its
// capabilities.
func CopyRoot(p Pointer) []byte {
	w := &Writer{buf: make([]byte, frame+word)}
	w.copyAt(frame, p)
	return w.Bytes()
}

func (w *Writer) copyAt(pointer int, p Pointer) {
	switch p.kind {
	case structure:
		w.structAt(pointer, p.data/word, p.pointers).fill(Struct(p))
	case list:
		w.copyList(pointer, p)
	}
}

func (b Builder) fill(s Struct) {
	copy(b.w.buf[b.at:b.at+b.data], s.bytes(0, s.data))
	for i := range s.pointers {
		b.Copy(i, s.Pointer(i))
	}
}

func (w *Writer) copyList(pointer int, p Pointer) {
	switch p.size {
	case 7:
		all := w.structsAt(pointer, p.count, p.data/word, p.pointers)
		i := 0
		for s := range p.Structs() {
			all[i].fill(s)
			i++
		}
	case 6:
		at := w.grow(p.count)
		w.point(pointer, at, 1, 6|uint64(p.count)<<3)
		for s := range p.Structs() {
			w.copyAt(at, s.Pointer(0))
			at += word
		}
	default:
		n := p.count * p.data
		if p.size == 1 {
			n = (p.count + 7) / 8
		}
		at := w.grow((n + word - 1) / word)
		copy(w.buf[at:], p.m.segments[p.segment][p.at:p.at+n])
		w.point(pointer, at, 1, uint64(p.size)|uint64(p.count)<<3)
	}
}
