package raftnode

import (
	"context"
	"errors"
	"sync"
)

var errUnfit = errors.New("this node's state cannot be trusted")

// fitness records whether the node's state can be trusted.
type fitness struct {
	mu    sync.Mutex
	why   string        // why the state cannot be trusted; empty: it can
	ended chan struct{} // closed if the node becomes unfit while it runs
}

// Distrust makes this node unfit to serve and to lead until it is reset, also after a restart. It
// still follows the leader and votes, because its log is sound.
func (n *Node) Distrust(why string) error {
	n.fitness.mu.Lock()
	defer n.fitness.mu.Unlock()
	if n.fitness.why != "" {
		return nil
	}
	n.fitness.why = why
	close(n.fitness.ended)
	return n.store.MarkUnfit(why)
}

// Unfit returns why this node must not serve, or "".
func (n *Node) Unfit() string {
	n.fitness.mu.Lock()
	defer n.fitness.mu.Unlock()
	return n.fitness.why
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
			case <-n.fitness.ended:
				end(errUnfit)
			case <-work.Done():
			}
		})
		return lead(work)
	}
}
