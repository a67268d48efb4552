package buildlog

import (
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
)

// hub wakes the readers of a job's logs when the job changes in the state.
type hub struct {
	mu      sync.Mutex
	readers map[uint64]map[chan struct{}]struct{} // wake channels, by job id
}

// addReader registers a reader of a job until leave is called.
func (h *hub) addReader(job uint64) (wake chan struct{}, leave func()) {
	wake = make(chan struct{}, 1)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.readers == nil {
		h.readers = make(map[uint64]map[chan struct{}]struct{})
	}
	if h.readers[job] == nil {
		h.readers[job] = make(map[chan struct{}]struct{})
	}
	h.readers[job][wake] = struct{}{}
	return wake, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.readers[job], wake)
		if len(h.readers[job]) == 0 {
			delete(h.readers, job)
		}
	}
}

func (h *hub) wakeJobReaders(id uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.readers[id] {
		syncs.Wake(c)
	}
}

func (h *hub) wakeAllReaders() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, readers := range h.readers {
		for c := range readers {
			syncs.Wake(c)
		}
	}
}

// countReaders returns how many reads are open.
func (h *hub) countReaders() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, readers := range h.readers {
		n += len(readers)
	}
	return n
}
