// Package waitlock has locks that may be held while waiting for a disk, the network or a timer.
//
// They behave like those of package sync, except under testing/synctest. Its clock stands still
// while a goroutine waits for a sync.Mutex, so a holder that waits for a timer would never wake up.
package waitlock

import "sync"

// Mutex is like sync.Mutex.
type Mutex struct{ rw RWMutex }

// Lock locks m.
func (m *Mutex) Lock() { m.rw.Lock() }

// Unlock unlocks m.
func (m *Mutex) Unlock() { m.rw.Unlock() }

// RWMutex is like sync.RWMutex: a waiting writer keeps new readers out.
type RWMutex struct {
	mu        sync.Mutex
	changed   sync.Cond
	readers   int
	hasWriter bool // a writer holds the lock, or waits for the readers to leave
}

// Lock locks m for writing.
func (m *RWMutex) Lock() {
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
func (m *RWMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hasWriter = false
	m.changed.Broadcast()
}

// RLock locks m for reading.
func (m *RWMutex) RLock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.hasWriter {
		m.awaitChange()
	}
	m.readers++
}

// RUnlock undoes one RLock.
func (m *RWMutex) RUnlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.readers--
	if m.readers == 0 {
		m.changed.Broadcast()
	}
}

func (m *RWMutex) awaitChange() {
	if m.changed.L == nil {
		m.changed.L = &m.mu
	}
	m.changed.Wait()
}
