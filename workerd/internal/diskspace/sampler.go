package diskspace

import (
	"sync"
	"time"
)

// Sampler checks the disks of several watches, each disk once for all of them. Its goroutine runs while there is a
// watch. The zero value is ready for use.
type Sampler struct {
	mu      sync.Mutex
	watches map[*Watch]bool
	stop    func() // ends the goroutine, and waits for it
}

func (s *Sampler) addWatch(w *Watch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.watches) > 0 {
		s.watches[w] = true
		return
	}
	s.watches = map[*Watch]bool{w: true}
	done := make(chan struct{})
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for tick := time.Tick(sampleInterval); ; {
			select {
			case <-done:
				return
			case <-tick:
				sampleDisks(s.listWatches()...)
			}
		}
	})
	s.stop = func() {
		close(done)
		sampling.Wait()
	}
}

func (s *Sampler) removeWatch(w *Watch) {
	s.mu.Lock()
	delete(s.watches, w)
	isLast := len(s.watches) == 0
	stop := s.stop
	s.mu.Unlock()
	if isLast {
		stop()
	}
}

func (s *Sampler) listWatches() (all []*Watch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for w := range s.watches {
		all = append(all, w)
	}
	return all
}

// sampleDisks notes in each watch which of its disks are nearly full.
func sampleDisks(watches ...*Watch) {
	samples := map[string]diskSample{}
	for _, w := range watches {
		for _, d := range w.disks {
			sample, ok := samples[d.dir]
			if !ok {
				sample = takeSample(d.dir)
				samples[d.dir] = sample
			}
			if sample.describeShortage(d.lowMark) != "" {
				w.mu.Lock()
				d.wasNearlyFull = true
				w.mu.Unlock()
			}
		}
	}
}
