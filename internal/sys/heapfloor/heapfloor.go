// Package heapfloor makes garbage collections rarer while a command starts, or passes much data through
// a small heap. Go collects whenever the heap has doubled, which is then after every few megabytes. It has no
// setting for a least size of the heap, and a larger GOGC would also multiply a large heap.
package heapfloor

import (
	"sync"
	"weak"
)

const (
	// bulkBytes is how much a stream carries before it raises the floor. Typing never gets there.
	bulkBytes = 8 << 20
	// ballastBytes counts as live memory, so the process may make this much more garbage between two
	// collections.
	ballastBytes = 32 << 20
)

// shared is the ballast of all streams. It is freed with the last stream that holds it.
var shared struct {
	sync.Mutex
	ballast weak.Pointer[[ballastBytes]byte]
}

// Stream raises the floor once it has carried much data, for as long as it is reachable. The zero
// value is ready for use. It is not safe for concurrent use.
type Stream struct {
	bytes   int
	ballast *[ballastBytes]byte
}

// AddBytes counts bytes that the stream has carried.
func (s *Stream) AddBytes(n int) {
	if s.ballast != nil {
		return
	}
	s.bytes += n
	if s.bytes >= bulkBytes {
		s.ballast = shareBallast()
	}
}

func shareBallast() *[ballastBytes]byte {
	shared.Lock()
	defer shared.Unlock()
	ballast := shared.ballast.Value()
	if ballast == nil {
		ballast = new([ballastBytes]byte)
		shared.ballast = weak.Make(ballast)
	}
	return ballast
}
