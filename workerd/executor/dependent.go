package executor

// Dependent is an executor that needs something outside the worker, such as a daemon.
type Dependent interface {
	Executor
	// Unready returns why no job can run now, or "" if jobs can run. It is called often.
	Unready() string
}
