package docker_test

// checkHealthy: a trivial build succeeds, and needs no registry.
func checkHealthy(b *fixture) {
	for range 2 {
		if err := b.executor.Healthcheck(b.Context()); err != nil {
			b.Errorf("a health check: %v", err)
		}
	}
}
