package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/internal/network/grpcconn"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/syncs"
)

// bulkChoiceInterval is how long pieces go to one node before the client chooses again.
const bulkChoiceInterval = 30 * time.Second

// bulkNodes holds the connections that carry bundle pieces. They are separate from the client's
// other connections, so that a transfer delays no call and no log. Pieces go to the nearest node,
// but a follower that is about as near is preferred, because the leader has more to do.
type bulkNodes struct {
	choosing syncs.WaitMutex // concurrent transfers share one choice of node
	traffic  traffic         // shared by all of these connections
	parallel parallelism

	mu      sync.Mutex
	dialed  map[string]*node
	current *node
	chosen  time.Time
	failed  []string // addresses of failed nodes, latest failure last
	closed  bool
}

// readyBulkNode returns a connected node through which to transfer pieces.
func (p *pool) readyBulkNode(ctx context.Context) (*node, error) {
	n, err := p.chooseBulkNode(ctx)
	if err != nil {
		return nil, err
	}
	if err := n.awaitConnection(ctx); err != nil {
		p.avoidBulkNode(n)
		return nil, &unreachedError{causes: []error{err}}
	}
	return n, nil
}

// chooseBulkNode returns the node for file transfers, with a connection of its own. It prefers a near node
// that does not lead, and keeps its choice for bulkChoiceInterval.
func (p *pool) chooseBulkNode(ctx context.Context) (*node, error) {
	b := &p.bulk
	b.choosing.Lock()
	defer b.choosing.Unlock()
	b.mu.Lock()
	current := b.current
	isFresh := time.Since(b.chosen) < bulkChoiceInterval
	failed := slices.Clone(b.failed)
	b.mu.Unlock()
	if current != nil && isFresh {
		return current, nil
	}
	var best *node
	if len(p.nodes) > 1 {
		best, _ = p.findNearest(ctx, failed, func(r timedReport) bool { return r.Status.State != statename.NodeLeader })
	}
	if best == nil {
		var err error
		if best, err = p.readyNode(ctx); err != nil {
			return nil, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil, errors.New("the client was closed")
	}
	if b.dialed == nil {
		b.dialed = map[string]*node{}
	}
	if b.dialed[best.addr] == nil {
		n, err := p.newNode(best.addr, &b.traffic, grpc.WithStaticStreamWindowSize(grpcconn.BulkStreamWindow),
			grpc.WithStaticConnWindowSize(grpcconn.BulkConnWindow))
		if err != nil {
			return nil, err
		}
		n.isBalancer = best.isBalancer
		n.cutWith = p.lifetime
		b.dialed[best.addr] = n
	}
	if current != nil { // The current node worked for a whole interval, so give the failed nodes another chance.
		b.failed = nil
	}
	b.current = b.dialed[best.addr]
	b.chosen = time.Now()
	return b.current, nil
}

// avoidBulkNode records that n has failed. The next transfer chooses a node again, with n as the
// last choice.
func (p *pool) avoidBulkNode(n *node) {
	b := &p.bulk
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current != n {
		return
	}
	b.current = nil
	b.failed = append(slices.DeleteFunc(b.failed, func(addr string) bool { return addr == n.addr }), n.addr)
	if n.isBalancer {
		n.conn.Redial()
	}
}

func (b *bulkNodes) isClosed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closed
}

func (b *bulkNodes) close() (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range b.dialed {
		err = errors.Join(err, n.conn.Close())
	}
	b.dialed = nil
	b.current = nil
	b.closed = true
	return err
}
