// Package logpack compresses pieces of build logs.
//
// The worker packs a log once. The leader sends the same bytes to the other nodes and to readers,
// and nodes store them. So each step copies, encrypts and writes only a fifth of the data. The
// format is an S2 block (github.com/klauspost/compress/s2): packing a megabyte of text takes a
// millisecond, and unpacking it a third of that.
//
// No packed piece unpacks to more than MaxBytes, whoever made it. The package does not detect
// damage; the digest of the whole log does.
package logpack

import (
	"fmt"
	"sync"

	"github.com/klauspost/compress/s2"
)

// Sizes of pieces that are packed, in bytes.
const (
	MinBytes = 4 << 10   // smaller pieces are not packed
	MaxBytes = 256 << 10 // the largest piece
)

var buffers = sync.Pool{New: func() any { b := make([]byte, s2.MaxEncodedLen(MaxBytes)); return &b }}

// Pack compresses a piece into newly allocated memory. It returns nil if the piece's size is
// outside MinBytes to MaxBytes, or if the piece would shrink by less than an eighth.
func Pack(data []byte) []byte {
	if len(data) < MinBytes || len(data) > MaxBytes {
		return nil
	}
	b := buffers.Get().(*[]byte)
	defer buffers.Put(b)
	//lint:ignore SA1019 S2 is the format that released nodes read
	packed := s2.Encode(*b, data)
	if len(packed) > len(data)-len(data)/8 {
		return nil
	}
	return append([]byte(nil), packed...)
}

// Len returns the unpacked size of a packed piece.
func Len(packed []byte) (int, error) {
	n, err := s2.DecodedLen(packed)
	if err != nil {
		return 0, fmt.Errorf("packed piece of a log: %w", err)
	}
	if n > MaxBytes {
		return 0, fmt.Errorf("packed piece of a log: %d bytes, more than %d", n, MaxBytes)
	}
	return n, nil
}

// Unpack unpacks a piece, into buf if that is large enough.
func Unpack(buf, packed []byte) ([]byte, error) {
	if _, err := Len(packed); err != nil {
		return nil, err
	}
	data, err := s2.Decode(buf[:cap(buf)], packed)
	if err != nil {
		return nil, fmt.Errorf("packed piece of a log: %w", err)
	}
	return data, nil
}
