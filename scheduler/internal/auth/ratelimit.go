package auth

import (
	"net"
	"sync"
	"time"
)

const (
	// refusalWindow is how long similar refusals are counted together.
	refusalWindow = time.Minute
	// refusalBurst is how many similar refusals in a window are logged individually.
	refusalBurst = 5
	// maxRefusalGroups limits the number of groups.
	maxRefusalGroups = 128
)

// refusalGroup is the key by which similar refusals are grouped.
type refusalGroup struct{ who, host, kind string }

// overflowGroup is the group for all refusals beyond maxRefusalGroups groups.
var overflowGroup = refusalGroup{who: "others"}

// refusalCount counts the refusals of one group in the current window.
type refusalCount struct {
	since      time.Time
	written    int
	suppressed int
	last       string // the reason of the last suppressed refusal
}

// refusalSummary describes refusals that were counted but not written.
type refusalSummary struct {
	refusalGroup
	suppressed int
	last       string
}

// refusalLimiter keeps a client that is refused again and again from filling the log. It lets the first
// few similar refusals through and counts the others. The zero value is ready to use.
type refusalLimiter struct {
	mu     sync.Mutex
	counts map[refusalGroup]*refusalCount
}

// shouldLog counts a refusal, and reports whether it should be logged individually.
func (l *refusalLimiter) shouldLog(who, remote, kind, why string, now time.Time) bool {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	key := refusalGroup{who, host, kind}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts = map[refusalGroup]*refusalCount{}
	}
	if l.counts[key] == nil && len(l.counts) >= maxRefusalGroups {
		key = overflowGroup
	}
	t := l.counts[key]
	if t == nil {
		t = &refusalCount{since: now}
		l.counts[key] = t
	}
	if t.written < refusalBurst {
		t.written++
		return true
	}
	t.suppressed++
	t.last = why
	return false
}

// takeSummaries closes the windows that have ended, or all if now is zero, and returns the refusals
// that were suppressed in them.
func (l *refusalLimiter) takeSummaries(now time.Time) (sums []refusalSummary) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, t := range l.counts {
		if !now.IsZero() && now.Sub(t.since) < refusalWindow {
			continue
		}
		delete(l.counts, key)
		if t.suppressed > 0 {
			sums = append(sums, refusalSummary{key, t.suppressed, t.last})
		}
	}
	return sums
}
