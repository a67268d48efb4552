package state

import (
	"sync"
	"time"
)

const (
	// slewDivisor limits slewing: the cluster's time runs faster or slower by 1/slewDivisor to
	// approach the voters' clocks.
	slewDivisor = 10
	// maxSlew is the largest lag behind the voters' clocks that the cluster's time makes up gradually.
	// With a larger lag, all nodes were probably down, and the time jumps.
	maxSlew = time.Second
)

// MaxAhead is how far the cluster's time may be ahead of the voters' clocks before an
// operator should set it back.
const MaxAhead = time.Minute

// clock is the cluster's time on this node: the latest time in the state, plus the time that has
// passed since then on this machine's monotonic clock. It follows the wall clocks of a majority of
// voters, not only this machine's wall clock.
type clock struct {
	mu   sync.Mutex
	time time.Duration // since the Unix epoch
	mono time.Duration // monotonic time of the latest reading

	stateTime  time.Duration // the latest time in the state
	observedAt time.Duration // monotonic time at which this node saw stateTime
	epoch      uint64        // how many times the time has been set back

	// Most voters' clocks lie between from+mono and to+mono, where mono is the monotonic time.
	known    bool
	from, to time.Duration
}

// read returns the time in milliseconds and its epoch. mono is this machine's monotonic clock.
func (c *clock) read(mono time.Duration) (ms int64, epoch uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceTo(mono)
	return c.time.Milliseconds(), c.epoch
}

// aheadOfVoters returns how far the time is ahead of most voters' clocks, and how much these clocks differ.
func (c *clock) aheadOfVoters(mono time.Duration) (ahead, spread time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceTo(mono)
	if !c.known {
		return 0, 0
	}
	return max(c.time-c.to-mono, 0), c.to - c.from
}

func (c *clock) advanceTo(mono time.Duration) {
	elapsed := max(mono-c.mono, 0)
	c.mono = mono
	c.time += elapsed
	if !c.known {
		return
	}
	behind := c.from + mono - c.time
	ahead := c.time - c.to - mono
	switch {
	case behind > maxSlew:
		c.time += behind
	case behind > 0:
		c.time += min(behind, elapsed/slewDivisor)
	case ahead > 0:
		c.time -= min(ahead, elapsed/slewDivisor)
	}
}

// setVoterRange records that most voters' clocks were between from and to at the monotonic time
// mono.
func (c *clock) setVoterRange(from, to time.Time, mono time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = true
	c.from = time.Duration(from.UnixNano()) - mono
	c.to = time.Duration(to.UnixNano()) - mono
}

// observeStateTime moves the clock to a new time in the state.
func (c *clock) observeStateTime(ms int64, epoch uint64, mono time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.advanceTo(mono)
	at := time.Duration(ms) * time.Millisecond
	switch {
	case epoch != c.epoch: // the time was set back
		c.epoch = epoch
		c.time = at
	case at <= c.stateTime:
		return
	}
	c.stateTime = at
	c.observedAt = mono
	c.time = max(c.time, at)
}

// startTerm sets the clock when a term begins: to the latest time in the state, plus the time that has
// passed here since then. An empty state starts with this machine's wall clock if the voters' clocks
// are not known.
func (c *clock) startTerm(mono time.Duration, wall time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.time = c.stateTime + max(mono-c.observedAt, 0)
	c.mono = mono
	if c.stateTime == 0 && !c.known {
		c.time = time.Duration(wall.UnixNano())
	}
}
