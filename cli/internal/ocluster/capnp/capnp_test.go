package capnp

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// sampleMessage has every kind of field that OCluster's messages have.
func sampleMessage() *Writer {
	w, root := NewWriter(2, 6)
	root.SetUint16(0, 7)
	root.SetUint32(4, 1<<31)
	root.SetUint64(8, 1<<63)
	root.SetBit(16, true)
	root.SetText(0, "grüße")
	root.SetBytes(1, []byte{0, 1, 2})
	root.SetTexts(2, []string{"a", "", "a longer text"})
	for i, s := range root.Structs(3, 3, 1, 1) {
		s.SetUint32(0, uint32(i))
		s.SetText(0, strings.Repeat("x", i))
	}
	root.Struct(4, 0, 0)
	root.SetCapability(5, 9)
	return w
}

// readAllFields reads every field of a message that is laid out like sampleMessage.
func readAllFields(t *testing.T, m *Message) (all []any) {
	t.Helper()
	s := m.Root().Struct()
	i, ok := s.Pointer(5).Capability()
	all = append(all, s.Uint16(0), s.Uint32(4), s.Uint64(8), s.Bit(16), s.Bit(17), s.Pointer(0).Text(), string(s.Pointer(1).Bytes()),
		strings.Join(s.Pointer(2).Texts(), "|"), s.Pointer(4).kind == kindNull, i, ok, s.Uint32(16), s.Pointer(6).kind == kindNull)
	for e := range s.Pointer(3).Structs() {
		all = append(all, e.Uint32(0), e.Pointer(0).Text())
	}
	if m.Err() != nil {
		t.Error(m.Err())
	}
	return all
}

func TestMessageRoundTrip(t *testing.T) {
	text := sampleMessage().Bytes()
	m, err := Read(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	want := []any{uint16(7), uint32(1 << 31), uint64(1 << 63), true, false, "grüße", "\x00\x01\x02", "a||a longer text", false, 9, true, uint32(0), true,
		uint32(0), "", uint32(1), "x", uint32(2), "xx"}
	if have := readAllFields(t, m); !slices.Equal(have, want) {
		t.Errorf("read %v\nwant %v", have, want)
	}
	copied, err := Read(bytes.NewReader(CopyRoot(m.Root())))
	if err != nil {
		t.Fatal(err)
	}
	want[9], want[10] = 0, false // capabilities are not copied
	if have := readAllFields(t, copied); !slices.Equal(have, want) {
		t.Errorf("the copy reads %v\nwant %v", have, want)
	}
	if _, err := Read(bytes.NewReader(text[:len(text)-1])); err == nil || err == io.EOF {
		t.Errorf("a message that was cut off: %v", err)
	}
}

// splitIntoSegments moves the root's target into separate segments behind far pointers, as OCaml does
// for large messages.
func splitIntoSegments(t *testing.T, m []byte) []byte {
	t.Helper()
	body := m[8:]
	root := binary.LittleEndian.Uint64(body)
	far := uint64(1)<<32 | 2 // to the landing pad at word 0 of segment 1
	pad := root              // the struct directly follows the pad
	var all bytes.Buffer
	for _, n := range []uint32{1, 1, uint32(len(body) / 8), 0} { // two segments, their words, padding
		_ = binary.Write(&all, binary.LittleEndian, n)
	}
	_ = binary.Write(&all, binary.LittleEndian, far)
	_ = binary.Write(&all, binary.LittleEndian, pad)
	all.Write(body[8:])
	return all.Bytes()
}

func TestFarPointers(t *testing.T) {
	near, err := Read(bytes.NewReader(sampleMessage().Bytes()))
	if err != nil {
		t.Fatal(err)
	}
	far, err := Read(bytes.NewReader(splitIntoSegments(t, sampleMessage().Bytes())))
	if err != nil {
		t.Fatal(err)
	}
	if a, b := readAllFields(t, near), readAllFields(t, far); !slices.Equal(a, b) {
		t.Errorf("read %v\nwant %v", b, a)
	}
}

// walkPointers follows every pointer, as a copy does, and reads each target.
func walkPointers(m *Message) {
	_ = CopyRoot(m.Root())
	s := m.Root().Struct()
	for i := range 8 {
		_, _, _ = s.Pointer(i).Text(), s.Pointer(i).Texts(), s.Uint64(8*i)
	}
}

// A damaged message is rejected or reads as other data, but never out of bounds.
func TestDamagedMessages(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, good := range [][]byte{sampleMessage().Bytes(), splitIntoSegments(t, sampleMessage().Bytes())} {
		for range 20_000 {
			bad := slices.Clone(good)
			for range 1 + r.IntN(4) {
				bad[r.IntN(len(bad))] = byte(r.Uint32()) >> r.IntN(8)
			}
			if m, err := Read(bytes.NewReader(bad)); err == nil {
				walkPointers(m)
			}
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(sampleMessage().Bytes())
	f.Fuzz(func(_ *testing.T, b []byte) {
		if m, err := Read(bytes.NewReader(b)); err == nil {
			walkPointers(m)
		}
	})
}

// Cyclic pointers and huge lists of empty elements exceed the reader's limits.
func TestAmplification(t *testing.T) {
	for what, words := range map[string][]uint64{
		"a struct that holds itself": {0x0001_0000_0000_0000 | uint64(uint32(0xffff_fffc))},
		"a list of nothing":          {1 | 0<<32 | (1<<29-1)<<35},
		"a list of empty structs":    {1 | 7<<32, 1 << 31},
	} {
		m := &Message{segments: [][]byte{make([]byte, 8*len(words))}, readBudget: 100}
		for i, w := range words {
			binary.LittleEndian.PutUint64(m.segments[0][8*i:], w)
		}
		_ = CopyRoot(m.Root())
		if m.Err() == nil {
			t.Errorf("%s is accepted", what)
		}
	}
}
