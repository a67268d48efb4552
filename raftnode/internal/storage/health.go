package storage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// diskHealth records what is wrong with a node's disks.
type diskHealth struct {
	mu       sync.Mutex
	problems map[string]diskProblem
}

type diskProblem struct {
	what  string
	since time.Time
}

// markFailing records that part does not work, and reports whether that is new.
func (h *diskHealth) markFailing(part, what string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, known := h.problems[part]
	if !known {
		p.since = time.Now()
	}
	if h.problems == nil {
		h.problems = map[string]diskProblem{}
	}
	h.problems[part] = diskProblem{what, p.since}
	return !known
}

// isFailing reports whether anything is wrong with part.
func (h *diskHealth) isFailing(part string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	_, known := h.problems[part]
	return known
}

// markHealthy records that part works, and returns whether it had failed, and for how long.
func (h *diskHealth) markHealthy(part string) (recovered bool, after time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p, known := h.problems[part]
	if known {
		delete(h.problems, part)
	}
	return known, time.Since(p.since)
}

// String describes the current problems. It returns "" if there are none.
func (h *diskHealth) String() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	var all []string
	for part, p := range h.problems {
		all = append(all, fmt.Sprintf("%s: %s (for %v)", part, p.what, time.Since(p.since).Round(time.Second)))
	}
	slices.SortFunc(all, cmp.Compare)
	return strings.Join(all, "; ")
}
