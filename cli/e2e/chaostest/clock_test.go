package chaostest

import (
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// wrongBy is how far a time must be off to count as wrong. All jumps are longer.
const wrongBy = time.Minute

// The longer jumps leave the time in which the certificates are valid.
var jumps = []time.Duration{3 * time.Minute, 2 * time.Hour, 48 * time.Hour, 365 * 24 * time.Hour}

// makeClock makes a file for clockEnv, and returns the number in it.
func (w *world) makeClock(file string) *atomic.Int64 {
	f, err := os.Create(file)
	w.must(err)
	defer f.Close()
	w.must(f.Truncate(8))
	page, err := syscall.Mmap(int(f.Fd()), 0, 8, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	w.must(err)
	return (*atomic.Int64)(unsafe.Pointer(&page[0]))
}

// jump sets a running node's clock wrong, and then right again.
func (s strike) jump(direction time.Duration) {
	by := direction * jumps[int(s.length.Milliseconds())%len(jumps)]
	clock := s.clocks[s.node.Name]
	clock.Store(int64(by.Seconds()))
	defer clock.Store(0)
	s.until(func() error {
		if ahead := time.Until(time.UnixMilli(s.status(s.node).NowMs)); (ahead - by).Abs() > wrongBy {
			return fmt.Errorf("the clock of %s is %v ahead, not %v: build the program with -build", s.node.Name, ahead, by)
		}
		return nil
	})
	s.length *= 2 // nodes compare their clocks only every ten seconds
	s.last()
}
