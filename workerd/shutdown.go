package workerd

import (
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
)

// shutdownPhase says what a worker does with its jobs. The phase only ever advances.
type shutdownPhase uint8

const (
	phaseServing  shutdownPhase = iota
	phaseDraining               // the worker takes no new jobs, and waits for the running ones
	phaseStopping               // the worker kills its jobs
)

// shutdownReason is a set of reasons to shut down. Reasons are only ever added, and decide what
// happens after the last job.
type shutdownReason uint8

const (
	byOperator   shutdownReason = 1 << iota // a call of Drain or Stop, as after a signal
	byMachine                               // the machine is shutting down; always comes with byOperator
	byUpdate                                // the cluster requested an update
	byRetirement                            // the worker's own decision, as with --one-job
	byRefusal                               // the cluster will never accept this worker
)

// shutdown is the state of a worker's exit. Only enterPhase changes it.
type shutdown struct {
	begun    chan struct{} // closed from phaseDraining on
	stopping chan struct{} // closed in phaseStopping

	mu      sync.Mutex
	phase   shutdownPhase
	reasons shutdownReason
}

func newShutdown() *shutdown {
	return &shutdown{begun: make(chan struct{}), stopping: make(chan struct{})}
}

// enterPhase adds a reason, and enters a phase unless the worker is past it.
func (s *shutdown) enterPhase(to shutdownPhase, why shutdownReason) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reasons |= why
	if to <= s.phase {
		return
	}
	if to == phaseStopping {
		close(s.stopping) // first, so that nobody takes a stop for a drain
	}
	if s.phase == phaseServing {
		close(s.begun)
	}
	s.phase = to
}

func (s *shutdown) isStopping() bool { return syncs.IsClosed(s.stopping) }

// isCaused reports whether any of the reasons applies.
func (s *shutdown) isCaused(by shutdownReason) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reasons&by != 0
}
