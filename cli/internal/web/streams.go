package web

import (
	"errors"
	"sync"
)

// How many logs may be open at a time.
const (
	streamsEach    = 20   // a viewer has one in each window: more are a mistake
	streamsAddress = 1000 // of visitors without a name: a whole office may have one address
	streamsAll     = 5000
)

var errTooMany = errors.New("too many logs are open at a time: close some of their windows")

// allowance says whose streams are counted together, and how many they may be.
type allowance struct {
	who  string
	most int
}

// streams counts the open logs of each viewer.
type streams struct {
	mu   sync.Mutex
	open map[string]int
	all  int
}

// enter returns a function to call at the stream's end.
func (s *streams) enter(a allowance) (leave func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = map[string]int{}
	}
	if s.open[a.who] >= a.most || s.all >= streamsAll {
		return nil, errTooMany
	}
	s.open[a.who]++
	s.all++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all--
		if s.open[a.who]--; s.open[a.who] == 0 {
			delete(s.open, a.who)
		}
	}, nil
}
