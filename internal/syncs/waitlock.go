package syncs

import "sync"

// This file has locks that may be held while waiting for a disk, the network or a timer.
//
// They behave like those of package sync, except under testing/synctest. Its clock stands still
// while a goroutine waits for a sync.Mutex, so a holder that waits for a timer would never wake up.

// WaitMutex is like sync.Mutex.
type WaitMutex struct{ rw WaitRWMutex }

// Lock locks m.
func (m *WaitMutex) Lock() { m.rw.Lock() }

// Unlock unlocks m.
func (m *WaitMutex) Unlock() { m.rw.Unlock() }

// WaitRWMutex is like sync.RWMutex: a waiting writer keeps new readers out.
type WaitRWMutex struct {
	mu        sync.Mutex
	changed   sync.Cond
	readers   int
	hasWriter bool // a writer holds the lock, or waits for the readers to leave
}

// Lock locks m for writing.
func (m *WaitRWMutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.hasWriter {
		m.awaitChange()
	}
	m.hasWriter = true
	for m.readers > 0 {
		m.awaitChange()
	}
}

// Unlock undoes Lock.
func (m *WaitRWMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hasWriter = false
	m.changed.Broadcast()
}

// RLock locks m for reading.
func (m *WaitRWMutex) RLock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.hasWriter {
		m.awaitChange()
	}
	m.readers++
}

// RUnlock undoes one RLock.
func (m *WaitRWMutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readers--
	if m.readers == 0 {
		m.changed.Broadcast()
	}
}

func (m *WaitRWMutex) awaitChange() {
	if m.changed.L == nil {
		m.changed.L = &m.mu
	}
	m.changed.Wait()
}
