package workerd

import (
	"errors"
	"maps"
	"slices"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/health"
	"github.com/weirbuild/weir/workerd/watchdog"
)

// newHealthChecker returns the health checker for executors that have a test build. It also notes
// the executors that depend on other services, or set their own pace.
func (w *Worker) newHealthChecker(executors map[string]executor.Executor) *health.Checker {
	c := health.Config{Interval: w.cfg.HealthCheck, Changed: w.StatusChanged, Log: w.log.Named("health"), Registerer: w.reg}
	for _, kind := range slices.Sorted(maps.Keys(executors)) {
		if e, ok := executors[kind].(executor.Dependent); ok {
			w.outside = append(w.outside, e)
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

// missingService says which service that an executor depends on does not respond; "" if all do.
func (w *Worker) missingService() string {
	for _, e := range w.outside {
		if why := e.Unready(); why != "" {
			return why
		}
	}
	return ""
}

// maxJobs is the limit of --one-job, or of an executor that sets its own pace; nil: there is none.
func (w *Worker) maxJobs() *uint32 {
	if w.cfg.OneJob {
		return new(uint32(1))
	}
	if w.paced == nil {
		return nil
	}
	return new(uint32(w.paced.MaxJobs()))
}

// featuresOf returns the features of jobs that all of the executors support.
func featuresOf(executors map[string]executor.Executor) jobkind.Features {
	features := jobkind.AllFeatures
	for _, e := range executors {
		if partial, ok := e.(executor.Partial); ok {
			features &= partial.Features()
		}
	}
	return features
}

// findMissingFeatures returns and logs the features of jobs that this system or an executor cannot enforce.
func (w *Worker) findMissingFeatures(executors map[string]executor.Executor) executor.Missing {
	missing := executor.Missing{}
	missing.Add(jobkind.ConcurrencyKey, watchdog.Check())
	for _, kind := range slices.Sorted(maps.Keys(executors)) {
		if lacking, ok := executors[kind].(executor.Lacking); ok {
			for f, why := range lacking.MissingFeatures() {
				missing.Add(f, errors.New(why))
			}
		}
	}
	for _, f := range slices.Sorted(maps.Keys(missing)) {
		w.log.Info("this worker gets no jobs with "+f.String(), "why", missing[f])
	}
	return missing
}
