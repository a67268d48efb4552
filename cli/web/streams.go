package web

import (
	"errors"
	"sync"
)

// A viewer has a log open in each window: more than these are a mistake.
const (
	streamsEach = 20
	streamsAll  = 5000
)

var errTooMany = errors.New("too many logs are open at a time: close some of their windows")

// streams counts the open logs of each viewer.
type streams struct {
	mu   sync.Mutex
	open map[string]int
	all  int
}

// enter returns a function to call at the stream's end. Viewers without a name, who may all come
// from one proxy, have only the bound on all streams.
func (s *streams) enter(viewer string) (leave func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[string]int{}
	}
	if viewer != "" && s.open[viewer] >= streamsEach || s.all >= streamsAll {
		return nil, errTooMany
	}
	s.open[viewer]++
	s.all++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all--
		if s.open[viewer]--; s.open[viewer] == 0 {
			delete(s.open, viewer)
		}
	}, nil
}
