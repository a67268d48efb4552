package sessiontest

import (
	"sync"

	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
)

// Logs accepts every offered log and acknowledges it as complete once it has all its bytes.
type Logs struct {
	mu       sync.Mutex
	bytes    map[uint64][]byte
	complete map[uint64]bool
}

// Serve is a log stream handler for Node.OnShipLogs.
func (l *Logs) Serve(s LogStream) error {
	for {
		up, err := s.Recv()
		if err != nil {
			return err
		}
		if acks := l.applyMessage(up); len(acks) > 0 {
			if err := s.Send(&pb.LogDown{Acks: acks}); err != nil {
				return err
			}
		}
	}
}

func (l *Logs) applyMessage(up *pb.LogUp) (acks []*pb.LogAck) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.bytes == nil {
		l.bytes = map[uint64][]byte{}
		l.complete = map[uint64]bool{}
	}
	for _, o := range up.Offers {
		acks = append(acks, &pb.LogAck{Lease: o.Lease, Want: int64(len(l.bytes[o.Lease])), Sealed: l.complete[o.Lease]})
	}
	for _, c := range up.Chunks {
		if c.Offset == int64(len(l.bytes[c.Lease])) {
			l.bytes[c.Lease] = append(l.bytes[c.Lease], chunkData(c)...)
		}
		size := int64(len(l.bytes[c.Lease]))
		l.complete[c.Lease] = l.complete[c.Lease] || (c.End != nil && c.End.Bytes == size)
		acks = append(acks, &pb.LogAck{Lease: c.Lease, Want: size, Sealed: l.complete[c.Lease]})
	}
	return acks
}

// CompleteLog returns a log's text and reports whether it is complete.
func (l *Logs) CompleteLog(lease uint64) (text string, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.bytes[lease]), l.complete[lease]
}

// chunkData returns a chunk's bytes, or nothing if the chunk is damaged.
func chunkData(c *pb.LogChunk) []byte {
	if len(c.Packed) == 0 {
		return c.Data
	}
	plain, _ := logpack.Unpack(nil, c.Packed) // Ignore the error: the test fails anyway when the bytes are missing.
	return plain
}
