package client

import (
	"sync"
	"time"
)

// silence measures for how long nothing has come of a log, and for how much of that time the
// cluster could have sent it.
type silence struct {
	mu     sync.Mutex
	since  time.Time // zero: it is not counted
	opened time.Time // since when a stream has been open without an outage; zero: none is
}

// hold stops counting while the follower processes data.
func (s *silence) hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Time{}
}

func (s *silence) restart() {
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
	if s.opened = (time.Time{}); open {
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

func (s *silence) length() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return elapsed(s.since)
}

// served returns how much of the silence has passed on one stream of a working cluster.
func (s *silence) served() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(elapsed(s.since), elapsed(s.opened))
}

func elapsed(since time.Time) time.Duration {
	if since.IsZero() {
		return 0
	}
	return time.Since(since)
}
