package auth

import (
	"net"
	"sync"
	"time"
)

const (
	// paceWindow is how long similar refusals are counted together.
	paceWindow = time.Minute
	// paceBurst is how many of those get a line of their own.
	paceBurst = 5
	// maxAlike limits the number of groups.
	maxAlike = 128
)

// alike is what similar refusals have in common.
type alike struct{ who, host, kind string }

// rest is the group for all refusals beyond maxAlike groups.
var rest = alike{who: "others"}

// tally counts the refusals of one group since its first one.
type tally struct {
	since   time.Time
	written int
	more    int
	last    string // why the last of them was refused
}

// summary describes refusals that were counted but not written.
type summary struct {
	alike
	more int
	last string
}

// pacer keeps a client that is refused again and again from filling the log. It lets the first
// few similar refusals through and counts the others. The zero value is ready to use.
type pacer struct {
	mu      sync.Mutex
	tallies map[alike]*tally
}

// write reports whether a refusal gets a line of its own.
func (p *pacer) write(who, remote, kind, why string, now time.Time) bool {
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote
	}
	key := alike{who, host, kind}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.tallies == nil {
		p.tallies = map[alike]*tally{}
	}
	if p.tallies[key] == nil && len(p.tallies) >= maxAlike {
		key = rest
	}
	t := p.tallies[key]
	if t == nil {
		t = &tally{since: now}
		p.tallies[key] = t
	}
	if t.written < paceBurst {
		t.written++
		return true
	}
	t.more++
	t.last = why
	return false
}

// take ends the windows that are over, or all if now is zero, and returns what was counted in
// them.
func (p *pacer) take(now time.Time) (sums []summary) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, t := range p.tallies {
		if !now.IsZero() && now.Sub(t.since) < paceWindow {
			continue
		}
		delete(p.tallies, key)
		if t.more > 0 {
			sums = append(sums, summary{key, t.more, t.last})
		}
	}
	return sums
}
