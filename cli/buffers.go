package cli

import (
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// gRPC clears a whole buffer before each use. Its own pool has no sizes between 32 KiB and
// 1 MiB, where most messages with logs and Raft entries are. Clearing their oversized
// buffers took as long as encrypting them.
func init() {
	pool, err := mem.NewBinaryTieredBufferPool(8, 10, 12, 13, 14, 15, 16, 17, 18, 19, 20)
	if err != nil {
		panic("gRPC's buffers: " + err.Error()) // the sizes are wrong
	}
	experimental.SetDefaultBufferPool(pool)
}
