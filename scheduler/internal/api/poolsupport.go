package api

import (
	"slices"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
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

// addSupport says which optional features a pool supports. Nothing else decides that.
func (s *Server) addSupport(p *pb.Pool, workers []*pb.Worker) {
	takes := func(f optionalFeature) bool { return s.takesFeature(p.Name, workers, f) }
	// Layers carry .git. Here even a disconnected worker counts: it may return as the only one that can take a job.
	p.TakesLayers = takes(optionalFeature{feature: jobkind.Layers, isWorthWaiting: true}) && !hasRelease(workers, releaseWithoutLayers)
	p.TakesPrepare = takes(optionalFeature{feature: jobkind.Prepare, isWorthWaiting: true, releasesWithout: []string{"0.3.0", "0.4.0", "0.5.0"}})
	p.TakesReaders = takes(optionalFeature{
		feature: jobkind.OnlyReadsCaches, isWorthWaiting: true, releasesWithout: []string{"0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"},
	})
	p.TakesDonors = takes(optionalFeature{feature: jobkind.Donors, followsLast: true})
	p.TakesEdits = takes(optionalFeature{feature: jobkind.LiveEdits, releasesWithout: []string{"0.4.0"}})
	p.TakesPrompts = takes(optionalFeature{feature: jobkind.Prompts, releasesWithout: []string{"0.4.0", "0.5.0"}})
	p.TakesSharing = takes(optionalFeature{feature: jobkind.Sharing, releasesWithout: []string{"0.4.0", "0.5.0"}})
}

// takesFeature reports whether the cluster and all workers that may get a job of the pool support a
// feature. If no worker is connected, as just after an election, it goes by their versions.
func (s *Server) takesFeature(pool string, workers []*pb.Worker, f optionalFeature) bool {
	switch {
	case !s.hasLevel(f.feature.Level()):
		return false
	case f.followsLast && !slices.ContainsFunc(workers, (*pb.Worker).GetConnected):
		return s.Leader.LastFeatures(pool).Has(f.feature)
	case len(workers) == 0:
		return f.isWorthWaiting
	case slices.ContainsFunc(workers, (*pb.Worker).GetConnected):
		return s.Leader.AllSupport(pool, f.feature)
	}
	return !hasRelease(workers, f.releasesWithout...)
}

func hasRelease(workers []*pb.Worker, releases ...string) bool {
	return slices.ContainsFunc(workers, func(w *pb.Worker) bool { return slices.Contains(releases, w.Version) })
}
