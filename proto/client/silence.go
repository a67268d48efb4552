package client

import (
	"sync"
	"time"
)

// silence measures how long no log data has arrived, and for how much of that time the
// cluster could have sent it.
type silence struct {
	mu     sync.Mutex
	since  time.Time // zero: it is not counted
	opened time.Time // since when a stream has been open without an outage; zero: none is
}

// pauseTimer stops counting while the follower processes data.
func (s *silence) pauseTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Time{}
}

func (s *silence) restartTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Now()
}

// noteStream records that a stream has opened or ended. s may be nil.
func (s *silence) noteStream(open bool) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened = (time.Time{})
	if open {
		s.opened = time.Now()
	}
}

// noteOutage records that an open stream has been of no use so far.
func (s *silence) noteOutage() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.opened.IsZero() {
		s.opened = time.Now()
	}
}

func (s *silence) totalDuration() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return elapsedSince(s.since)
}

// servedDuration returns how much of the silence has passed on one stream of a working cluster.
func (s *silence) servedDuration() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(elapsedSince(s.since), elapsedSince(s.opened))
}

func elapsedSince(since time.Time) time.Duration {
	if since.IsZero() {
		return 0
	}
	return time.Since(since)
}
