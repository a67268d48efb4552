package client

import (
	"sync"
	"time"
)

// silence measures how long no log data has arrived, and for how much of that time the
// cluster could have sent it.
type silence struct {
	mu     sync.Mutex
	since  time.Time // start of the silence; zero while the timer is paused
	opened time.Time // when the stream opened or last saw an outage; zero if none is open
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

// noteOutage records that the cluster is not answering, so that the stream's time so far does not
// count in servedDuration.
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

// servedDuration returns the part of the silence during which the current stream was open and the
// cluster was working.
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
