package docker

// WorkerMarkPrefix is how the marks of builds begin that a worker with this directory has begun.
func WorkerMarkPrefix(dir string) string { m, _ := workerMarkPrefix(dir); return m }

// WithCgroup is the same engine with its limits on a cgroup of a test's own.
func (c EngineConfig) WithCgroup(group string) EngineConfig { c.group = group; return c }
