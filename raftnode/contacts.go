package raftnode

import (
	"context"
	"sync"
	"time"
)

// contacts records what the other members have answered to this leader in its current term.
type contacts struct {
	mu    sync.Mutex
	term  uint64
	peers map[NodeID]contact
	more  chan struct{} // closed when the next answer arrives; nil: nobody is waiting
}

type contact struct {
	at    time.Time // time of the last answer
	asked time.Time // when the latest answered request was sent
	match uint64    // the member has the log up to this index

	objected time.Time // when the member last said that it wants another leader
}

// recordAnswer records a member's answer to a request. term and asked are the term in which the
// request was sent, and the time.
func (c *contacts) recordAnswer(id NodeID, term uint64, asked time.Time, match uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceTermLocked(term)
	if term < c.term {
		return // the answer is from an earlier term, and the member's log may have changed since
	}
	before := c.peers[id]
	if asked.Before(before.asked) {
		asked = before.asked
	}
	c.peers[id] = contact{at: time.Now(), asked: asked, match: max(match, before.match), objected: before.objected}
	if c.more != nil {
		close(c.more)
		c.more = nil
	}
}

// recordObjection records that a member wants another leader than the one of a term.
func (c *contacts) recordObjection(id NodeID, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if peer, known := c.peers[id]; known && term == c.term {
		peer.objected = time.Now()
		c.peers[id] = peer
	}
}

// contactOf returns what is known from a member's answers in this term, or the zero contact if it
// has not answered.
func (c *contacts) contactOf(id NodeID) contact {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers[id]
}

// beginTerm forgets the answers of earlier terms.
func (c *contacts) beginTerm(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceTermLocked(term)
}

func (c *contacts) advanceTermLocked(term uint64) {
	if c.peers == nil || term > c.term {
		c.term = term
		c.peers = map[NodeID]contact{}
	}
}

// awaitAnswers returns once enough returns true, or with the cause if ctx ends first.
func (c *contacts) awaitAnswers(ctx context.Context, enough func() bool) error {
	for {
		c.mu.Lock()
		if c.more == nil {
			c.more = make(chan struct{})
		}
		more := c.more
		c.mu.Unlock()
		if enough() {
			return nil
		}
		select {
		case <-more:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
