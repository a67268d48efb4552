package capnp

import (
	"encoding/binary"
	"math"
)

// Writer builds a message with a single segment.
type Writer struct {
	buf []byte // includes the frame header
}

// frameSize is the size in bytes of the frame header for one segment.
const frameSize = 8

// NewWriter starts a message whose root struct has the given numbers of data words and pointers.
func NewWriter(data, pointers int) (*Writer, Builder) {
	w := &Writer{buf: make([]byte, frameSize+wordSize, 256)}
	return w, w.allocateStruct(frameSize, data, pointers)
}

// Bytes returns the message in its wire format.
func (w *Writer) Bytes() []byte {
	binary.LittleEndian.PutUint32(w.buf[4:], uint32((len(w.buf)-frameSize)/wordSize))
	return w.buf
}

// Message returns the message for reading. The writer must not be used afterwards.
func (w *Writer) Message() *Message {
	return &Message{segments: [][]byte{w.buf[frameSize:]}, readBudget: math.MaxInt}
}

func (w *Writer) allocateWords(words int) (at int) {
	at = len(w.buf)
	w.buf = append(w.buf, make([]byte, words*wordSize)...)
	return at
}

func (w *Writer) putWord(at int, v uint64) { binary.LittleEndian.PutUint64(w.buf[at:], v) }

// writePointer writes a pointer at byte offset from that points to byte offset to.
func (w *Writer) writePointer(from, to int, kind, rest uint64) {
	w.putWord(from, uint64(uint32((to-from-wordSize)/wordSize)<<2)|kind|rest<<32)
}

func (w *Writer) allocateStruct(pointer, data, pointers int) Builder {
	at := w.allocateWords(data + pointers)
	if data+pointers == 0 { // an offset of -1 distinguishes it from a null pointer
		at = pointer
	}
	w.writePointer(pointer, at, 0, uint64(data)|uint64(pointers)<<16)
	return Builder{w, at, data * wordSize}
}

func (w *Writer) writeByteList(pointer int, b []byte, nul int) {
	n := len(b) + nul
	at := w.allocateWords((n + wordSize - 1) / wordSize)
	copy(w.buf[at:], b)
	w.writePointer(pointer, at, 1, 2|uint64(n)<<3)
}

// Builder fills in a struct. Fields are addressed by offset, as in [Struct].
type Builder struct {
	w    *Writer
	at   int
	data int
}

// SetUint16 sets the field at a byte offset in the data section.
func (b Builder) SetUint16(at int, v uint16) { binary.LittleEndian.PutUint16(b.w.buf[b.at+at:], v) }

// SetUint32 sets the field at a byte offset in the data section.
func (b Builder) SetUint32(at int, v uint32) { binary.LittleEndian.PutUint32(b.w.buf[b.at+at:], v) }

// SetUint64 sets the field at a byte offset in the data section.
func (b Builder) SetUint64(at int, v uint64) { binary.LittleEndian.PutUint64(b.w.buf[b.at+at:], v) }

// SetBit sets the field at a bit offset in the data section.
func (b Builder) SetBit(n int, v bool) {
	if v {
		b.w.buf[b.at+n/8] |= 1 << (n % 8)
	}
}

func (b Builder) pointerOffset(i int) int { return b.at + b.data + i*wordSize }

// SetText sets a pointer field to a text.
func (b Builder) SetText(i int, s string) { b.w.writeByteList(b.pointerOffset(i), []byte(s), 1) }

// SetBytes sets a pointer field to a list of bytes.
func (b Builder) SetBytes(i int, v []byte) { b.w.writeByteList(b.pointerOffset(i), v, 0) }

// SetCapability sets a pointer field to the capability at an index of the message's table.
func (b Builder) SetCapability(i, index int) { b.w.putWord(b.pointerOffset(i), 3|uint64(index)<<32) }

// Struct sets a pointer field to a new struct.
func (b Builder) Struct(i, data, pointers int) Builder {
	return b.w.allocateStruct(b.pointerOffset(i), data, pointers)
}

// Structs sets a pointer field to a new list of structs.
func (b Builder) Structs(i, count, data, pointers int) []Builder {
	return b.w.allocateStructList(b.pointerOffset(i), count, data, pointers)
}

func (w *Writer) allocateStructList(pointer, count, data, pointers int) []Builder {
	each := data + pointers
	at := w.allocateWords(1 + count*each)
	w.writePointer(pointer, at, 1, 7|uint64(count*each)<<3)
	w.putWord(at, uint64(count)<<2|uint64(data)<<32|uint64(pointers)<<48)
	all := make([]Builder, count)
	for i := range all {
		all[i] = Builder{w, at + wordSize + i*each*wordSize, data * wordSize}
	}
	return all
}

// SetTexts sets a pointer field to a list of texts.
func (b Builder) SetTexts(i int, texts []string) {
	at := b.w.allocateWords(len(texts))
	b.w.writePointer(b.pointerOffset(i), at, 1, 6|uint64(len(texts))<<3)
	for n, t := range texts {
		b.w.writeByteList(at+n*wordSize, []byte(t), 1)
	}
}

// Copy sets a pointer field to a copy of what p points to, without its capabilities.
func (b Builder) Copy(i int, p Pointer) { b.w.copyPointer(b.pointerOffset(i), p) }

// CopyRoot makes a message whose root is a copy of what p points to, without its
// capabilities.
func CopyRoot(p Pointer) []byte {
	w := &Writer{buf: make([]byte, frameSize+wordSize)}
	w.copyPointer(frameSize, p)
	return w.Bytes()
}

func (w *Writer) copyPointer(pointer int, p Pointer) {
	switch p.kind {
	case kindStruct:
		w.allocateStruct(pointer, p.data/wordSize, p.pointers).copyStruct(Struct(p))
	case kindList:
		w.copyList(pointer, p)
	}
}

func (b Builder) copyStruct(s Struct) {
	copy(b.w.buf[b.at:b.at+b.data], s.dataBytes(0, s.data))
	for i := range s.pointers {
		b.Copy(i, s.Pointer(i))
	}
}

func (w *Writer) copyList(pointer int, p Pointer) {
	switch p.size {
	case 7:
		all := w.allocateStructList(pointer, p.count, p.data/wordSize, p.pointers)
		i := 0
		for s := range p.Structs() {
			all[i].copyStruct(s)
			i++
		}
	case 6:
		at := w.allocateWords(p.count)
		w.writePointer(pointer, at, 1, 6|uint64(p.count)<<3)
		for s := range p.Structs() {
			w.copyPointer(at, s.Pointer(0))
			at += wordSize
		}
	default:
		n := p.count * p.data
		if p.size == 1 {
			n = (p.count + 7) / 8
		}
		at := w.allocateWords((n + wordSize - 1) / wordSize)
		copy(w.buf[at:], p.m.segments[p.segment][p.at:p.at+n])
		w.writePointer(pointer, at, 1, uint64(p.size)|uint64(p.count)<<3)
	}
}
