package web

import (
	"errors"
	"sync"
)

// Limits on the number of logs open at once.
const (
	maxStreamsPerViewer  = 20   // one per window; more than this is a mistake
	maxStreamsPerAddress = 1000 // for anonymous visitors; a whole office may share one address
	maxStreams           = 5000
)

var errTooManyStreams = errors.New("too many logs are open at once: close some of their windows")

// streamQuota is the key under which a viewer's streams are counted, and their limit.
type streamQuota struct {
	key   string
	limit int
}

// streamLimiter counts each viewer's open logs.
type streamLimiter struct {
	mu    sync.Mutex
	open  map[string]int
	total int
}

// acquireStream counts a new stream against a quota. The caller must call leave when the stream ends.
func (s *streamLimiter) acquireStream(a streamQuota) (leave func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[string]int{}
	}
	if s.open[a.key] >= a.limit || s.total >= maxStreams {
		return nil, errTooManyStreams
	}
	s.open[a.key]++
	s.total++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.total--
		s.open[a.key]--
		if s.open[a.key] == 0 {
			delete(s.open, a.key)
		}
	}, nil
}
