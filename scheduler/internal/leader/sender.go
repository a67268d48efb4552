package leader

import "sync"

// sender sends a session's messages. It has a goroutine only while there are some: most of a large
// pool's workers are idle, and a goroutine that waits for each would take much memory.
type sender struct {
	mu      sync.Mutex
	send    func()        // empties the outbox; nil before start and after stop
	hasWork bool          // send must be called again
	done    chan struct{} // closed when the goroutine ends; nil: there is none
}

// start sends what has been queued so far, and from then on whatever wake announces.
func (s *sender) start(send func()) {
	s.mu.Lock()
	s.send = send
	s.mu.Unlock()
	s.wake()
}

// wake announces a new message. It never blocks.
func (s *sender) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.send == nil {
		return
	}
	s.hasWork = true
	if s.done == nil {
		s.done = make(chan struct{})
		go s.sendAll(s.send)
	}
}

func (s *sender) sendAll(send func()) {
	for s.takeWork() {
		send()
	}
}

// takeWork reports whether there is more to send. If not, the goroutine must end.
func (s *sender) takeWork() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasWork {
		s.hasWork = false
		return true
	}
	close(s.done)
	s.done = nil
	return false
}

// stop ignores later messages. It returns a channel that is closed once the earlier ones are sent.
func (s *sender) stop() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.send = nil
	if s.done != nil {
		return s.done
	}
	done := make(chan struct{})
	close(done)
	return done
}
