package workerd

import (
	"context"
	"maps"
	"slices"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/health"
)

// newHealthChecker returns a health checker that runs the executors' test builds and the operator's
// command, which may be nil. It also records in w the executors that depend on other services or
// limit their own number of jobs.
func (w *Worker) newHealthChecker(executors map[string]executor.Executor, command func(context.Context) error) *health.Checker {
	c := health.Config{Interval: w.cfg.HealthCheck, Command: command, Changed: w.StatusChanged, Log: w.log.Named("health"), Registerer: w.reg}
	for _, kind := range slices.Sorted(maps.Keys(executors)) {
		if e, ok := executors[kind].(executor.Dependent); ok {
			w.outside = append(w.outside, e)
		}
		if e, ok := executors[kind].(executor.Impaired); ok {
			w.impaired = e
		}
		if e, ok := executors[kind].(executor.Paced); ok {
			w.paced = e
		}
		if e, ok := executors[kind].(executor.Checked); ok {
			c.Kinds = append(c.Kinds, health.Kind{Name: kind, Build: e.Healthcheck})
		}
	}
	return health.New(c)
}

// missingService describes an unresponsive service that an executor depends on. It returns "" if
// all services respond.
func (w *Worker) missingService() string {
	for _, e := range w.outside {
		if why := e.Unready(); why != "" {
			return why
		}
	}
	return ""
}

// maxJobs returns the limit on jobs at a time that --one-job or an executor.Paced sets, or nil if
// there is no such limit.
func (w *Worker) maxJobs() *uint32 {
	if w.cfg.OneJob {
		return new(uint32(1))
	}
	if w.paced == nil {
		return nil
	}
	return new(uint32(w.paced.MaxJobs()))
}
