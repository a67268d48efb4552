package client

import (
	"sync"
	"time"
)

const (
	minParallelPieces = 4
	maxParallelPieces = 8
	// quickRoundTrips is the number of round trips within which a piece counts as quick: it has spent
	// more time waiting for answers than for the link.
	quickRoundTrips = 4
	// minTimedBytes is the least size of a piece whose time counts. A smaller one, such as a bundle's
	// index, is quick on a slow link too.
	minTimedBytes = 512 << 10
)

// parallelism is the number of pieces that a transfer has under way. Each quick piece adds one, and
// each other piece takes one away. So only a fast link to a distant node gets more than the minimum.
// Near a node, more pieces would only take memory; on a slow link, each would come closer to a timeout.
type parallelism struct {
	mu    sync.Mutex
	extra int // pieces beyond the minimum
}

func (p *parallelism) countPieces() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return minParallelPieces + p.extra
}

// recordPiece records how long a piece has taken on a connection with the given round trip.
func (p *parallelism) recordPiece(bytes int64, took, roundTrip time.Duration) {
	if bytes < minTimedBytes {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if took < quickRoundTrips*roundTrip {
		p.extra = min(p.extra+1, maxParallelPieces-minParallelPieces)
	} else {
		p.extra = max(p.extra-1, 0)
	}
}

// recordFailure returns to the minimum, because a broken connection loses all pieces under way.
func (p *parallelism) recordFailure() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.extra = 0
}
