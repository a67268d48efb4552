package diskspace

import "time"

const (
	// fullCheckInterval is how often FullDuring checks the disk. nearlyFull is more than can be
	// written in that time: files that fill a disk are often deleted a moment later.
	fullCheckInterval = 50 * time.Millisecond
	nearlyFull        = 64 << 20
)

// FullDuring calls do and reports whether a directory's disk was nearly full at some time
// during the call.
func FullDuring(dir string, do func()) (full bool) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(fullCheckInterval)
		defer tick.Stop()
		for !full {
			full = Shortage(dir, nearlyFull) != ""
			select {
			case <-done:
				return
			case <-tick.C:
			}
		}
	}()
	do()
	close(done)
	<-ended
	return full
}
