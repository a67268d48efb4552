package leader

import "sync"

// sender sends a session's messages. It runs a goroutine only while there are messages to send.
// Most of a large pool's workers are idle, and a waiting goroutine for each would take much memory.
type sender struct {
	mu      sync.Mutex
	send    func()        // empties the outbox; nil before start and after stop
	hasWork bool          // send must be called again
	done    chan struct{} // closed when the goroutine ends; nil if none is running
}

// start sends what has been queued so far. From then on, each call of wake makes the sender call
// send.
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

// stop makes the sender ignore later calls of wake. It returns a channel that is closed once the
// messages queued earlier are sent.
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
