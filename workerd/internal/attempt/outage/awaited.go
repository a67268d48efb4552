package outage

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	awaitedServerLifetime = 5 * time.Minute
	maxAwaitedServers     = 8
)

// AwaitedServers remembers the servers for which jobs have waited lately.
type AwaitedServers struct {
	mu   sync.Mutex
	last map[string]time.Time
}

// RecordWait notes that a job waits for a server.
func (s *AwaitedServers) RecordWait(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = map[string]time.Time{}
	}
	s.last[strings.ToValidUTF8(server, "?")] = time.Now()
	s.forgetOld()
}

func (s *AwaitedServers) forgetOld() {
	maps.DeleteFunc(s.last, func(_ string, at time.Time) bool { return time.Since(at) >= awaitedServerLifetime })
}

// ListRecent returns Heartbeat.awaited_servers.
func (s *AwaitedServers) ListRecent() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetOld()
	names := slices.SortedFunc(maps.Keys(s.last), func(a, b string) int { return s.last[b].Compare(s.last[a]) })
	return names[:min(len(names), maxAwaitedServers)]
}
