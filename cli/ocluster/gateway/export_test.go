package gateway

// ForgetKeys lets gateways find all jobs without their request keys. The returned function
// ends that.
func ForgetKeys() (end func()) {
	was := requestKeyRetention
	requestKeyRetention = 0
	return func() { requestKeyRetention = was }
}

// HasOrphans reports whether a job waits for its client to come again.
func (g *Gateway) HasOrphans() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.orphans) > 0
}
