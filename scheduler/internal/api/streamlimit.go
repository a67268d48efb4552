package api

import (
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/weirbuild/weir/fsm"
)

// streamLimit refuses streams on connections that have too many. Without it gRPC would make
// their callers wait, without an error, until others end.
type streamLimit struct {
	most int

	mu   sync.Mutex
	open map[string]int // number of open streams, by the connection's remote address
}

func newStreamLimit(most int) *streamLimit { return &streamLimit{most: most, open: map[string]int{}} }

// interceptStream refuses a stream if its connection already has the maximum number of open
// streams.
func (c *streamLimit) interceptStream(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	from, ok := peer.FromContext(ss.Context())
	if !ok {
		return next(srv, ss)
	}
	address := from.Addr.String()
	if !c.acquireSlot(address) {
		return &fsm.Refusal{Kind: fsm.Full, Message: fmt.Sprintf(
			"the connection from %s has %d open streams, the limit: open another connection, or ask another node", address, c.most)}
	}
	defer c.releaseSlot(address)
	return next(srv, ss)
}

func (c *streamLimit) acquireSlot(address string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open[address] >= c.most {
		return false
	}
	c.open[address]++
	return true
}

func (c *streamLimit) releaseSlot(address string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[address]--
	if c.open[address] == 0 {
		delete(c.open, address)
	}
}
