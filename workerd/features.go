package workerd

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/watchdog"
)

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

// findMissingFeatures records, for each kind of job, the features that this system or the kind's
// executor cannot enforce. It logs and returns the missing features of all kinds together.
func (w *Worker) findMissingFeatures(executors map[string]executor.Executor) executor.Missing {
	all := executor.Missing{}
	w.missing = map[string]executor.Missing{}
	for _, kind := range slices.Sorted(maps.Keys(executors)) {
		own := executor.Missing{}
		if lacking, ok := executors[kind].(executor.Lacking); ok {
			maps.Copy(own, lacking.MissingFeatures())
		}
		own.Add(jobkind.ConcurrencyKey, watchdog.Check())
		for f, why := range own {
			all.Add(f, errors.New(why))
		}
		w.missing[kind] = own
	}
	for _, f := range slices.Sorted(maps.Keys(all)) {
		w.log.Info("this worker gets no jobs with "+f.String(), "why", all[f])
	}
	return all
}

// checkFeatures refuses a job that needs a feature which this worker cannot enforce. Its grant
// may have been under way while the worker restarted.
func (w *Worker) checkFeatures(kind string, spec *pb.JobSpec) error {
	if !w.platforms.Has(jobkind.PlatformFeature(spec.Platform)) {
		return fmt.Errorf("the worker can no longer run containers for %s", spec.Platform)
	}
	missing := w.missing[kind]
	if len(missing) == 0 {
		return nil
	}
	required := jobkind.Required(spec)
	for _, f := range slices.Sorted(maps.Keys(missing)) {
		if required.Has(f) {
			return fmt.Errorf("the worker does not run jobs with %s (%s): upgrade the nodes, so that they choose another worker", f, missing[f])
		}
	}
	return nil
}

// reportGit implements Env.ReportGit.
func (w *Worker) reportGit(broken error) {
	if broken == nil {
		w.log.Info("takes jobs with a repository again")
		w.session.SetBroken(nil)
		return
	}
	w.log.Warn("takes no jobs with a repository", "why", broken)
	w.session.SetBroken(executor.Missing{jobkind.Git: oneLine(broken.Error())}.List())
}
