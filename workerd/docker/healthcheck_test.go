package docker_test

// healthy: a trivial build succeeds, and needs no registry.
func healthy(b *fixture) {
	for range 2 {
		if err := b.executor.Healthcheck(b.Context()); err != nil {
			b.Errorf("a health check: %v", err)
		}
	}
}
