package session

import (
	"math"
	"sync"

	"golang.org/x/sync/semaphore"
)

// DialLimit limits how many sessions of one process dial an address at a time, so that thousands of
// simulated workers do not starve each other until all time out. Each address has its own limit,
// because dials to a frozen node must not hold up dials to the other nodes.
type DialLimit struct {
	PerAddress int64

	places sync.Map // from an address to its *semaphore.Weighted
}

var unlimitedDials = semaphore.NewWeighted(math.MaxInt64)

// at returns the semaphore that a dial to addr must hold. A nil DialLimit allows every dial.
func (l *DialLimit) at(addr string) *semaphore.Weighted {
	if l == nil {
		return unlimitedDials
	}
	places, _ := l.places.LoadOrStore(addr, semaphore.NewWeighted(l.PerAddress))
	return places.(*semaphore.Weighted)
}
