package raftnode

import (
	"context"
	"errors"
	"sync"
)

var errUnfit = errors.New("this node's state cannot be trusted")

// stateHealth records whether the node's state can be trusted.
type stateHealth struct {
	mu    sync.Mutex
	why   string        // why the state cannot be trusted; empty: it can
	ended chan struct{} // closed if the node becomes unfit while it runs
}

// Distrust makes this node unfit to serve and to lead until it is reset, also after a restart. It
// still follows the leader and votes, because its log is sound.
func (n *Node) Distrust(why string) error {
	n.stateHealth.mu.Lock()
	defer n.stateHealth.mu.Unlock()
	if n.stateHealth.why != "" {
		return nil
	}
	n.stateHealth.why = why
	close(n.stateHealth.ended)
	return n.store.MarkUnfit(why)
}

// Unfit returns why this node must not serve, or "".
func (n *Node) Unfit() string {
	n.stateHealth.mu.Lock()
	defer n.stateHealth.mu.Unlock()
	return n.stateHealth.why
}

// whileFit wraps the leader's work so that it ends when the node's state can no longer be trusted,
// and does not begin on such a node. The node then transfers leadership.
func (n *Node) whileFit(lead func(context.Context) error) func(context.Context) error {
	return func(term context.Context) error {
		if n.Unfit() != "" {
			return errUnfit
		}
		work, end := context.WithCancelCause(term)
		var watch sync.WaitGroup
		defer watch.Wait()
		defer end(nil)
		watch.Go(func() {
			select {
			case <-n.stateHealth.ended:
				end(errUnfit)
			case <-work.Done():
			}
		})
		return lead(work)
	}
}
