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
	limit int

	mu   sync.Mutex
	open map[string]int // number of open streams, by the connection's remote address
}

func newStreamLimit(limit int) *streamLimit {
	return &streamLimit{limit: limit, open: map[string]int{}}
}

// interceptStream refuses a stream if its connection already has the maximum number of open
// streams.
func (l *streamLimit) interceptStream(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	from, ok := peer.FromContext(ss.Context())
	if !ok {
		return next(srv, ss)
	}
	address := from.Addr.String()
	if !l.acquireSlot(address) {
		return &fsm.Refusal{Kind: fsm.Full, Message: fmt.Sprintf(
			"the connection from %s has %d open streams, the limit: open another connection, or ask another node", address, l.limit)}
	}
	defer l.releaseSlot(address)
	return next(srv, ss)
}

func (l *streamLimit) acquireSlot(address string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[address] >= l.limit {
		return false
	}
	l.open[address]++
	return true
}

func (l *streamLimit) releaseSlot(address string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[address]--
	if l.open[address] == 0 {
		delete(l.open, address)
	}
}
