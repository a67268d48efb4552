package storage

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Faults makes a node's disk hang or fail, for tests. Only writes are affected, since a stalled
// device's reads mostly come from memory.
type Faults struct {
	mu      sync.Mutex
	stalled chan struct{} // closed when the stall ends; nil: no stall
	fail    func() error
}

// Stall makes writes hang until Resume.
func (f *Faults) Stall() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stalled == nil {
		f.stalled = make(chan struct{})
	}
}

// Resume ends a stall: writes that hang continue.
func (f *Faults) Resume() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.stalled != nil {
		close(f.stalled)
		f.stalled = nil
	}
}

// Fail makes each write call fail first, and return its error if that is not nil. Fail(nil)
// restores normal writes.
func (f *Faults) Fail(fail func() error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fail = fail
}

// beforeWrite applies the current faults to a write: it blocks during a stall, and returns the
// injected error.
func (f *Faults) beforeWrite() error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	stalled := f.stalled
	fail := f.fail
	f.mu.Unlock()
	if stalled != nil {
		<-stalled
	}
	if fail != nil {
		return fail()
	}
	return nil
}

// logStore is the part of a log store that the node uses.
type logStore interface {
	raft.LogStore
	raft.MonotonicLogStore
	Close() error
}

// faultyLog is a log store whose writes can be made to hang or fail, for tests.
type faultyLog struct {
	logStore
	faults *Faults
}

func (f *faultyLog) StoreLog(l *raft.Log) error { return f.StoreLogs([]*raft.Log{l}) }

func (f *faultyLog) StoreLogs(logs []*raft.Log) error {
	if err := f.faults.beforeWrite(); err != nil {
		return err
	}
	return f.logStore.StoreLogs(logs)
}

func (f *faultyLog) DeleteRange(first, last uint64) error {
	if err := f.faults.beforeWrite(); err != nil {
		return err
	}
	return f.logStore.DeleteRange(first, last)
}

// stableStore is the part of a stable store that the node uses.
type stableStore interface {
	raft.StableStore
	Close() error
}

// faultyStable is a stable store whose writes can be made to hang or fail, for tests.
type faultyStable struct {
	stableStore
	faults *Faults
}

func (s *faultyStable) Set(key, value []byte) error {
	if err := s.faults.beforeWrite(); err != nil {
		return err
	}
	return s.stableStore.Set(key, value)
}

func (s *faultyStable) SetUint64(key []byte, value uint64) error {
	if err := s.faults.beforeWrite(); err != nil {
		return err
	}
	return s.stableStore.SetUint64(key, value)
}
