package session

import "sync"

// DialLimit limits how many sessions of one process dial an address at a time, so that thousands of
// simulated workers do not starve each other until all time out. Each address has its own count,
// because dials to a frozen node must not hold up dials to the others. A nil DialLimit allows every dial.
type DialLimit struct {
	PerAddress int

	mu      sync.Mutex
	dialing map[string]int
}

// tryAcquire reports whether a dial may begin. If so, the caller must call release when the dial ends.
func (l *DialLimit) tryAcquire(addr string) bool {
	if l == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dialing[addr] >= l.PerAddress {
		return false
	}
	if l.dialing == nil {
		l.dialing = map[string]int{}
	}
	l.dialing[addr]++
	return true
}

func (l *DialLimit) release(addr string) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dialing[addr]--
}
