package web

import (
	"errors"
	"sync"
)

// How many logs may be open at a time.
const (
	maxStreamsPerViewer  = 20   // a viewer has one in each window: more are a mistake
	maxStreamsPerAddress = 1000 // of visitors without a name: a whole office may have one address
	maxStreams           = 5000
)

var errTooManyStreams = errors.New("too many logs are open at a time: close some of their windows")

// streamQuota says whose streams are counted together, and how many they may be.
type streamQuota struct {
	key   string
	limit int
}

// streamLimiter counts the open logs of each viewer.
type streamLimiter struct {
	mu    sync.Mutex
	open  map[string]int
	total int
}

// acquireStream returns a function to call at the stream's end.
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
		if s.open[a.key]--; s.open[a.key] == 0 {
			delete(s.open, a.key)
		}
	}, nil
}
