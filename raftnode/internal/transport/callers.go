package transport

import (
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// Callers counts the Raft connections that other nodes have opened to this one.
type Callers struct {
	hangUps chan struct{}

	mu     sync.Mutex
	counts map[identity.NodeID]ConnCount
}

// ConnCount counts the Raft connections from one node.
type ConnCount struct{ Open, Closed int }

func newCallers() *Callers {
	return &Callers{hangUps: make(chan struct{}, 1), counts: map[identity.NodeID]ConnCount{}}
}

// HangUps signals that the last open connection from some node has ended.
func (c *Callers) HangUps() <-chan struct{} { return c.hangUps }

// CountOf returns the count for a node.
func (c *Callers) CountOf(id identity.NodeID) ConnCount {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[id]
}

func (c *Callers) recordOpen(id identity.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	count := c.counts[id]
	count.Open++
	c.counts[id] = count
}

func (c *Callers) recordClose(id identity.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	count := c.counts[id]
	count.Open--
	count.Closed++
	c.counts[id] = count
	if count.Open == 0 {
		syncs.Wake(c.hangUps)
	}
}
