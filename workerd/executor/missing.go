package executor

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// Lacking is an executor that cannot enforce some features of jobs on this machine. The worker does
// not announce those features, and tells the cluster why they are missing.
type Lacking interface {
	Executor
	MissingFeatures() Missing
}

// Missing maps each job feature that a worker cannot enforce to the reason. Each key is a single
// feature.
type Missing map[jobkind.Features]string

// Add notes why a set of features is missing, unless why is nil. The first reason for a feature stays.
func (m Missing) Add(set jobkind.Features, why error) {
	for f := jobkind.Features(1); f <= set && why != nil; f <<= 1 {
		if set.Has(f) && m[f] == "" {
			m[f] = why.Error()
		}
	}
}

// Set returns all missing features.
func (m Missing) Set() (set jobkind.Features) {
	for f := range m {
		set |= f
	}
	return set
}

// List returns the missing features as a worker announces them.
func (m Missing) List() (list []*pb.MissingFeature) {
	for _, f := range slices.Sorted(maps.Keys(m)) {
		list = append(list, &pb.MissingFeature{Name: f.Names()[0], Why: m[f]})
	}
	return list
}
