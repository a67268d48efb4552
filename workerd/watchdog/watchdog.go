//go:build linux

package watchdog

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// Watchdog watches over this process. The zero value is ready for use.
type Watchdog struct {
	mu        sync.Mutex
	deadlines map[uint64]time.Duration
	lastSent  time.Duration
	process   *process // nil: not running
}

// Allow sets the deadline of a key, by the boot-time clock. The earliest deadline of all
// keys counts. An error means that no watchdog is running.
func (w *Watchdog) Allow(key uint64, until time.Duration) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.deadlines == nil {
		w.deadlines = map[uint64]time.Duration{}
	}
	w.deadlines[key] = until
	if err := w.sendEarliest(); err != nil {
		return fmt.Errorf("watch over this process: %w", err)
	}
	return nil
}

// Release removes a key's deadline. The watchdog ends with the last one.
func (w *Watchdog) Release(key uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.deadlines, key)
	if len(w.deadlines) > 0 {
		_ = w.sendEarliest() // after an error no watchdog runs; the next Allow starts one or reports it
	} else if w.process != nil {
		w.process.killAndWait()
		w.process = nil
	}
}

// sendEarliest sends the earliest deadline to the watchdog, and replaces a watchdog that has
// died.
func (w *Watchdog) sendEarliest() (err error) {
	until := slices.Min(slices.Collect(maps.Values(w.deadlines)))
	isRunning := w.process != nil && w.process.isAlive()
	if isRunning && (until == w.lastSent || w.process.sendDeadline(until) == nil) {
		w.lastSent = until
		return nil
	}
	if w.process != nil {
		w.process.killAndWait()
	}
	if w.process, err = startProcess(); err != nil {
		w.process = nil
		return err
	}
	w.lastSent = until
	return w.process.sendDeadline(until)
}

// Check returns an error if this system has no watchdog. On Linux it returns nil.
func Check() error { return nil }
