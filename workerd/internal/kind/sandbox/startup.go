//go:build linux

package sandbox

import "sync"

// startupState says how far a service has come. The state only ever advances, and stays as it is when
// the service ends. It ends at serviceSilent or serviceReady.
type startupState uint8

const (
	serviceCreating startupState = iota
	servicePrepared              // the container exists, and waits for other services; image and ports are set
	serviceStarted               // the program runs, and its ports are probed; listProcesses is set
	serviceOverdue               // the timeout has passed, so the next probe is the last
	serviceSilent                // that probe has failed
	serviceReady                 // all ports have answered
)

// startup holds a startupState. Only enterState changes it. The zero value is ready for use.
type startup struct {
	mu      sync.Mutex
	state   startupState
	reached [serviceReady + 1]chan struct{} // made on demand
}

// enterState moves on to a state, unless the service is past it.
func (s *startup) enterState(to startupState) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.state < to {
		s.state++
		close(s.findChannelLocked(s.state))
	}
}

func (s *startup) hasReached(state startupState) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state >= state
}

// whenReached returns a channel that is closed once the service has advanced to or past a state.
func (s *startup) whenReached(state startupState) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.findChannelLocked(state)
}

func (s *startup) findChannelLocked(state startupState) chan struct{} {
	if s.reached[state] == nil {
		s.reached[state] = make(chan struct{})
	}
	return s.reached[state]
}
