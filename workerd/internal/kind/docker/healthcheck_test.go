//go:build linux

package docker_test

// checkHealthy checks that a trivial build succeeds without a registry.
func checkHealthy(b *fixture) {
	for range 2 {
		if err := b.executor.Healthcheck(b.Context()); err != nil {
			b.Errorf("a health check: %v", err)
		}
	}
}
