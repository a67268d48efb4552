package executor

import "github.com/weirbuild/weir/proto/jobkind"

// Dependent is an executor that needs something outside the worker, such as a daemon.
type Dependent interface {
	Executor
	// Unready returns why no job can run now, or "" if jobs can run. It is called often.
	Unready() string
}

// Impaired is an executor that can tell that many jobs will fail on this machine, but not which.
type Impaired interface {
	Executor
	// Impairment returns what is wrong now, or "".
	Impairment() string
}

// Paced is an executor that decides itself how many jobs it takes, within the worker's slots.
type Paced interface {
	Executor
	// MaxJobs returns how many jobs the executor can run at once at present, including those that
	// are already running.
	MaxJobs() int
}

// Partial is an executor that supports only some features of jobs.
type Partial interface {
	Executor
	Features() jobkind.Features
}
