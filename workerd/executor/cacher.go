package executor

// Cacher is an executor whose jobs leave caches that speed up later jobs with the same
// cache hint.
type Cacher interface {
	Executor
	// HasCache reports whether the cache that a job has left under a name still exists.
	// It is called often.
	HasCache(name string) bool
}

// LeaveCache reports the name of the cache that the attempt leaves on the worker. An executor calls
// it from Run. The worker later passes this name to HasCache.
func (t Task) LeaveCache(name string) {
	if t.CacheLeft != nil {
		t.CacheLeft(name)
	}
}
