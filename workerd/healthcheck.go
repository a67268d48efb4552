package workerd

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/health"
)

// checker returns the health checker for executors that have a test build. It also notes
// the executors that depend on other services.
func (w *Worker) checker(executors map[string]executor.Executor) *health.Checker {
	c := health.Config{Every: w.cfg.HealthCheck, Changed: w.statusChanged, Log: w.log.Named("health"), Registerer: w.reg}
	for _, kind := range slices.Sorted(maps.Keys(executors)) {
		if e, ok := executors[kind].(executor.Dependent); ok {
			w.outside = append(w.outside, e)
		}
		if e, ok := executors[kind].(executor.Checked); ok {
			c.Kinds = append(c.Kinds, health.Kind{Name: kind, Build: e.Healthcheck})
		}
	}
	return health.New(c)
}

// missingService says which service that an executor depends on does not respond; "" if all do.
func (w *Worker) missingService() string {
	for _, e := range w.outside {
		if why := e.Unready(); why != "" {
			return why
		}
	}
	return ""
}
