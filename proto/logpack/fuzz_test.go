package logpack

import (
	"bytes"
	"strings"
	"testing"
)

// FuzzUnpack unpacks arbitrary bytes. A successful result has the announced length, and never more
// than MaxBytes.
func FuzzUnpack(f *testing.F) {
	f.Add([]byte(nil))
	f.Add(Pack([]byte(strings.Repeat("compiling module 17\n", 400))))
	f.Add(Pack(bytes.Repeat([]byte{0}, MaxBytes)))
	f.Fuzz(func(t *testing.T, packed []byte) {
		data, err := Unpack(nil, packed)
		if err != nil {
			return
		}
		if n, err := Len(packed); err != nil || n != len(data) || n > MaxBytes {
			t.Errorf("announced are %d bytes, %v; they are %d", n, err, len(data))
		}
	})
}

// FuzzPack packs a piece of any size and unpacks it again.
func FuzzPack(f *testing.F) {
	f.Add([]byte("ok github.com/example/pkg 0.1s\n"), uint16(200))
	f.Add([]byte{0}, uint16(65535))
	f.Fuzz(func(t *testing.T, line []byte, times uint16) {
		if len(line)*int(times) > 2*MaxBytes {
			return
		}
		data := bytes.Repeat(line, int(times))
		packed := Pack(data)
		if packed == nil {
			return
		}
		if again, err := Unpack(nil, packed); err != nil || !bytes.Equal(again, data) {
			t.Errorf("%d bytes came back as %d, %v", len(data), len(again), err)
		}
	})
}
