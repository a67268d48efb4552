package gateway

// HasOrphans reports whether any job is waiting for its client to reconnect.
func (g *Gateway) HasOrphans() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.orphans) > 0
}
