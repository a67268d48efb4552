package attach

import "sync"

// forwardState is a stage in the life of a portForwarder. The state only ever moves down this list,
// and may skip stages.
type forwardState int

const (
	forwardListening       forwardState = iota // the local ports are open, and no goroutine runs
	forwardAwaitingCommand                     // the job's command has not started
	forwardConnecting                          // no relay has answered yet
	forwardRelaying                            // a relay has answered, and is restarted if it ends
	forwardStopping                            // the command has ended, and the relay is being hung up
	forwardEnded                               // the ports are closed, and portForwarder.err is valid
)

// forwardProgress holds a forwardState, and lets goroutines wait for its changes.
type forwardProgress struct {
	passed [forwardEnded]chan struct{}

	mu    sync.Mutex
	state forwardState
}

func newForwardProgress() *forwardProgress {
	p := &forwardProgress{}
	for state := range p.passed {
		p.passed[state] = make(chan struct{})
	}
	return p
}

// advanceTo enters a state, unless the current one is later.
func (p *forwardProgress) advanceTo(next forwardState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; p.state < next; p.state++ {
		close(p.passed[p.state])
	}
}

func (p *forwardProgress) isIn(state forwardState) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state == state
}

// whenPast returns a channel that is closed once a state has been left or skipped.
func (p *forwardProgress) whenPast(state forwardState) <-chan struct{} { return p.passed[state] }
