package files

import (
	"sync"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

const (
	// smallPieceBytes is the size up to which sending a piece takes about one round trip, however
	// slow the link is.
	smallPieceBytes = 64 << 10
	// assumedRate is the rate assumed for a link that has not been measured, and a link below
	// slowLinkRate counts as slow. Both are in bytes per second.
	assumedRate  = 25 << 20
	slowLinkRate = 4 << 20
	// sampleDecay is the factor by which the weight of earlier transfers is multiplied each time a
	// transfer ends.
	sampleDecay   = 0.8
	speedMemory   = 30 * time.Minute
	failureMemory = 30 * time.Second
)

// speeds remembers how fast pieces have travelled between this node and each other one, in one direction.
// It reads no clock: callers pass the time.
type speeds struct {
	mu    sync.Mutex
	peers map[raftnode.NodeID]speed
}

// speed is the rate of all transfers with one peer together.
type speed struct {
	bytes, seconds float64 // decaying sums over the finished transfers
	measuredAt     time.Time
	failedAt       time.Time
	pending        int64     // bytes of the running transfers
	busySince      time.Time // when the link became busy, or the last transfer ended
}

func (s *speeds) of(id raftnode.NodeID) speed {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peers[id]
}

func (s *speeds) change(id raftnode.NodeID, change func(*speed)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.peers == nil {
		s.peers = map[raftnode.NodeID]speed{}
	}
	v := s.peers[id]
	change(&v)
	s.peers[id] = v
}

func (s *speeds) beginTransfer(id raftnode.NodeID, size int64, now time.Time) {
	if size <= smallPieceBytes {
		return
	}
	s.change(id, func(v *speed) {
		if v.pending == 0 {
			v.busySince = now
		}
		v.pending += size
	})
}

func (s *speeds) endTransfer(id raftnode.NodeID, size int64, hasArrived bool, now time.Time) {
	s.change(id, func(v *speed) {
		if hasArrived {
			v.failedAt = time.Time{}
		}
		if size <= smallPieceBytes {
			return
		}
		v.pending -= size
		if !hasArrived {
			return
		}
		if !v.isMeasured(now) {
			v.bytes = 0
			v.seconds = 0
		}
		v.bytes = v.bytes*sampleDecay + float64(size)
		v.seconds = v.seconds*sampleDecay + now.Sub(v.busySince).Seconds()
		v.measuredAt = now
		v.busySince = now
	})
}

// noteFailure makes a peer the last choice for a while.
func (s *speeds) noteFailure(id raftnode.NodeID, now time.Time) {
	s.change(id, func(v *speed) { v.failedAt = now })
}

func (s speed) hasFailed(now time.Time) bool { return now.Sub(s.failedAt) < failureMemory }

func (s speed) isMeasured(now time.Time) bool {
	return s.seconds > 0 && now.Sub(s.measuredAt) < speedMemory
}

func (s speed) rate(now time.Time) float64 {
	if !s.isMeasured(now) {
		return assumedRate
	}
	return s.bytes / s.seconds
}

// estimate returns how long one more piece would take to reach the peer. The result is at least the
// time since busySince, if transfers are running.
func (s speed) estimate(size int64, now time.Time) time.Duration {
	d := time.Duration(float64(s.pending+size) / s.rate(now) * float64(time.Second))
	if s.pending > 0 {
		return max(d, now.Sub(s.busySince))
	}
	return d
}
