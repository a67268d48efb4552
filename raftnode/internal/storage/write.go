package storage

import "sync"

// write is one write to the log store, which its caller may stop waiting for.
type write struct {
	op         string
	do         func(logStore) error
	first      uint64 // index of the first entry to append; 0: not an append
	hasMembers bool   // the entries include a change of the members
	done       chan struct{}
	abandoned  chan struct{}
	err        error // the result; valid once done is closed

	mu    sync.Mutex
	ended bool // finished or given up
}

func newWrite(op string, do func(logStore) error) *write {
	return &write{op: op, do: do, done: make(chan struct{}), abandoned: make(chan struct{})}
}

// storeOutcome stores the outcome. It returns false if the caller has given up.
func (w *write) storeOutcome(err error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return false
	}
	w.ended = true
	w.err = err
	close(w.done)
	return true
}

// giveUp ends the caller's wait. It returns false if there is an outcome already.
func (w *write) giveUp() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended {
		return false
	}
	w.ended = true
	close(w.abandoned)
	return true
}

func (w *write) givenUp() bool {
	select {
	case <-w.abandoned:
		return true
	default:
		return false
	}
}
