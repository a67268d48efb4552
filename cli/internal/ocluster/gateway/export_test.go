package gateway

// ForgetKeys makes gateways treat all request keys as expired, until the returned function is called.
func ForgetKeys() (end func()) {
	was := requestKeyRetention
	requestKeyRetention = 0
	return func() { requestKeyRetention = was }
}

// HasOrphans reports whether any job is waiting for its client to reconnect.
func (g *Gateway) HasOrphans() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.orphans) > 0
}
