//go:build !linux

package watchdog

import (
	"fmt"
	"runtime"
	"time"
)

// Main returns at once: only Linux has a watchdog.
func Main() {}

// Watchdog is a stub on this system, which has no watchdog.
type Watchdog struct{}

// Allow always fails, so that no job runs that would need a watchdog.
func (*Watchdog) Allow(uint64, time.Duration) error { return Check() }

// Release does nothing.
func (*Watchdog) Release(uint64) {}

// Check says why this system has no watchdog.
func Check() error {
	return fmt.Errorf("on %s, nothing ends the jobs of a frozen worker", runtime.GOOS)
}
