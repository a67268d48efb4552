package api

import (
	"slices"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// optionalFeature is a feature that clients use only if the pool says that it supports it.
type optionalFeature struct {
	feature jobkind.Features
	// releasesWithout lists the releases that lack the feature, but could otherwise run such a job.
	releasesWithout []string
	// isWorthWaiting means that a pool without workers claims the feature, so that a job waits for a worker
	// that has it. That is for features without which a job would lack files, never for a mere optimisation.
	isWorthWaiting bool
	// followsLast means that a pool without connected workers supports what its last worker did, if the leader
	// has seen one. That is for optimisations.
	followsLast bool
}

// releaseWithoutLayers is the only release whose workers support uploads, but not layered uploads.
const releaseWithoutLayers = "0.3.0"

// releaseSet holds the releases of a pool's workers, connected or not.
type releaseSet map[string]bool

// addSupport says which optional features a pool supports. Nothing else decides that.
func (c *common) addSupport(p *pb.Pool, sessions leader.Sessions, listed []*fsm.Worker) {
	releases := releaseSet{}
	for _, w := range listed {
		releases[w.Version] = true
	}
	takes := func(f optionalFeature) bool { return c.takesFeature(sessions, releases, f) }
	// Layers carry .git. Here even a disconnected worker counts: it may return as the only one that can take a job.
	p.TakesLayers = takes(optionalFeature{feature: jobkind.Layers, isWorthWaiting: true}) && !releases[releaseWithoutLayers]
	p.TakesPrepare = takes(optionalFeature{
		feature:         jobkind.Prepare,
		isWorthWaiting:  true,
		releasesWithout: []string{"0.3.0", "0.4.0", "0.5.0"},
	})
	p.TakesReaders = takes(optionalFeature{
		feature: jobkind.OnlyReadsCaches, isWorthWaiting: true, releasesWithout: []string{"0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"},
	})
	p.TakesDonors = takes(optionalFeature{feature: jobkind.Donors, followsLast: true}) &&
		!slices.ContainsFunc(listed, func(w *fsm.Worker) bool { return mayReturnWithoutDonors(w, sessions) })
	p.TakesEdits = takes(optionalFeature{feature: jobkind.LiveEdits, releasesWithout: []string{"0.4.0"}})
	p.TakesPrompts = takes(optionalFeature{feature: jobkind.Prompts, releasesWithout: []string{"0.4.0", "0.5.0"}})
	p.TakesSharing = takes(optionalFeature{feature: jobkind.Sharing, releasesWithout: []string{"0.4.0", "0.5.0"}})
}

// mayReturnWithoutDonors reports whether a worker is disconnected, and not known to support donors. It may be
// the only worker that can take a job.
func mayReturnWithoutDonors(w *fsm.Worker, sessions leader.Sessions) bool {
	if _, ok := sessions.Ready[w.Name]; ok {
		return false
	}
	if features := sessions.Departed[w.Name]; features != 0 {
		return !features.Has(jobkind.Donors)
	}
	// A version without a dot is no release, but "dev" or a commit's hash.
	release := semver.MajorMinor("v" + strings.TrimPrefix(w.Version, "v"))
	return !strings.Contains(w.Version, ".") || semver.Compare(release, "v0.9") < 0
}

// takesFeature reports whether the cluster and all workers that may get a job of the pool support a
// feature. If no worker is connected, as just after an election, it goes by their versions.
func (c *common) takesFeature(sessions leader.Sessions, releases releaseSet, f optionalFeature) bool {
	switch {
	case !c.hasLevel(f.feature.Level()):
		return false
	case sessions.Count > 0:
		return sessions.Features.Has(f.feature)
	case f.followsLast:
		return sessions.LastFeatures.Has(f.feature)
	case len(releases) == 0:
		return f.isWorthWaiting
	}
	return !slices.ContainsFunc(f.releasesWithout, func(release string) bool { return releases[release] })
}
