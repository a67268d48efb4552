//go:build linux

package chaostest

import (
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// maxClockError is the largest error that still counts as the correct time. Every value in
// clockJumps is larger.
const maxClockError = time.Minute

// clockJumps lists the amounts by which a fault shifts a node's clock. The larger ones go beyond
// the certificates' validity period.
var clockJumps = []time.Duration{3 * time.Minute, 2 * time.Hour, 48 * time.Hour, 365 * 24 * time.Hour}

// makeClock creates the file that clockEnv names for a process, and maps it into memory. The result
// is the offset of that process's clock, in seconds.
func (w *world) makeClock(file string) *atomic.Int64 {
	f, err := os.Create(file)
	w.Must(err)
	defer f.Close()
	w.Must(f.Truncate(8))
	page, err := syscall.Mmap(int(f.Fd()), 0, 8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	w.Must(err)
	return (*atomic.Int64)(unsafe.Pointer(&page[0]))
}

// jumpClock shifts a running node's clock, and then resets it.
func (s injection) jumpClock(direction time.Duration) {
	by := direction * clockJumps[int(s.length.Milliseconds())%len(clockJumps)]
	clock := s.clocks[s.node.Name]
	clock.Store(int64(by.Seconds()))
	defer clock.Store(0)
	s.waitFor(func() error {
		if ahead := time.Until(time.UnixMilli(s.status(s.node).NowMs)); (ahead - by).Abs() > maxClockError {
			return fmt.Errorf("the clock of %s is %v ahead, not %v: build the program with -build", s.node.Name, ahead, by)
		}
		return nil
	})
	s.length *= 2 // nodes compare their clocks only every ten seconds
	s.holdFault()
}
