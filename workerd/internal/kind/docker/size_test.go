//go:build linux

package docker_test

// The engine's cache is pruned when it exceeds its limit, and not before.
func testCacheSizeLimit(b *fixture) {
	job := inlineJob("FROM busybox\nRUN head -c 9000000 /dev/zero >/big; echo written\n")
	b.mustBuild(nil, job, "\nwritten\n")
	takes := func() int64 {
		b.Helper()
		n, err := b.config.Engine.Size(b.Context())
		if err != nil {
			b.Error(err)
		}
		return n
	}
	before := takes()
	if before < 9e6 {
		b.Errorf("with 9 MB written the cache takes %d bytes", before)
	}
	if err := b.executor.Shrink(b.Context(), before); err != nil || takes() != before {
		b.Errorf("with room for %d bytes it takes %d, %v", before, takes(), err)
	}
	b.mustBuild(nil, job, "---> cached")
	if err := b.executor.Shrink(b.Context(), 6e6); err != nil || takes() > 6e6 {
		b.Errorf("with room for 6 MB it takes %d bytes, %v", takes(), err)
	}
	b.mustBuild(nil, job, "\nwritten\n")
}
