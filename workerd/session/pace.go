package session

import (
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
)

const (
	minHeartbeatInterval = 50 * time.Millisecond
	// beatsPerRenewalTimeout is how many heartbeats fit into the renewal timeout of any running job.
	beatsPerRenewalTimeout = 5
)

// heartbeatPace is the interval of one session's heartbeats. The receiver changes it, and sendLoop follows.
type heartbeatPace struct {
	ordered   time.Duration // what the leader has last asked for; belongs to the receiver
	current   atomic.Int64  // as a time.Duration
	shortened chan struct{} // buffer 1; gets a value when the next heartbeat is due sooner
}

func newHeartbeatPace(ordered, shortestTimeout time.Duration) *heartbeatPace {
	p := &heartbeatPace{ordered: ordered, shortened: make(chan struct{}, 1)}
	p.adjustInterval(shortestTimeout)
	return p
}

// adjustInterval follows the leader's order, unless a job needs more heartbeats. A job keeps the renewal
// timeout of its grant when the pool's lease time is raised. shortestTimeout is 0 if no job has one.
func (p *heartbeatPace) adjustInterval(shortestTimeout time.Duration) {
	next := p.ordered
	if shortestTimeout > 0 {
		next = min(next, shortestTimeout/beatsPerRenewalTimeout)
	}
	next = max(next, minHeartbeatInterval)
	if time.Duration(p.current.Swap(int64(next))) > next {
		syncs.Wake(p.shortened)
	}
}

func (p *heartbeatPace) currentInterval() time.Duration { return time.Duration(p.current.Load()) }

// silenceLimit is how long after an acknowledgement the worker gives the session up.
func (p *heartbeatPace) silenceLimit() time.Duration {
	beat := p.currentInterval()
	return 2*beat + min(beat, time.Second)
}

func (s *Session) findShortestRenewalTimeout() time.Duration {
	if s.cfg.ShortestRenewalTimeout == nil {
		return 0
	}
	return s.cfg.ShortestRenewalTimeout()
}

func durationFromMillis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
