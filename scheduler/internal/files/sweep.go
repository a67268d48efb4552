package files

import (
	"context"
	"iter"
	"maps"
	"sync"

	"github.com/weirbuild/weir/internal/retry"
)

// bucketSweepFactor is how much rarer the sweeps of a bucket are than those of a disk.
const bucketSweepFactor = 10

// suspects are the stored bundles that the state did not know at the last sweep.
type suspects map[string]bool

// findUnwanted returns the stored bundles that the state knew neither now nor at the last sweep. It
// returns none if the state may be behind the leader's, and none that the undo of a restore needs.
func (s *Service) findUnwanted(ctx context.Context, stored iter.Seq[string], last *suspects) (unwanted []string) {
	before := *last
	st := s.Store.Copy(nil)
	*last = suspects{}
	for id := range stored {
		if _, known := st.Bundle(id); !known && !st.UndoNeedsBundle(id) {
			(*last)[id] = true
		}
	}
	if len(*last) == 0 || s.catchUp(ctx) != nil {
		*last = nil
		return nil
	}
	st = s.Store.Copy(nil)
	for id := range *last {
		if _, known := st.Bundle(id); !known && before[id] && !st.UndoNeedsBundle(id) {
			unwanted = append(unwanted, id)
		}
	}
	return unwanted
}

// sweepDisk deletes the pieces of removed bundles from this node.
func (s *Service) sweepDisk(ctx context.Context) error {
	var last suspects
	for {
		s.disk.forgetWhole() // so that files that vanish are noticed
		stored, err := s.disk.listFiles(ctx)
		for _, id := range s.findUnwanted(ctx, maps.Keys(stored), &last) {
			s.disk.forgetDoubts(id)
			for _, name := range stored[id] {
				if failed := s.disk.removeFile(name); failed != nil {
					err = failed
				}
			}
		}
		if err != nil && ctx.Err() == nil {
			s.Logger.Warn("cannot delete expired files; the next sweep tries again", "error", err)
		}
		if err := retry.Sleep(ctx, s.SweepInterval); err != nil {
			return err
		}
	}
}

// Lead probes and sweeps the bucket until ctx ends. Only the leader runs it.
func (s *Service) Lead(ctx context.Context) error {
	if s.bucket == nil {
		return nil
	}
	defer s.health.changeBucket(func(h *bucketHealth) { *h = bucketHealth{accessErr: h.accessErr, id: h.id} })
	var probing sync.WaitGroup
	defer probing.Wait()
	probing.Go(func() { s.probeBucket(ctx) })
	var last suspects
	for {
		err := s.sweepBucket(ctx, &last)
		if ctx.Err() != nil {
			return nil
		}
		s.health.changeBucket(func(h *bucketHealth) { h.sweepErr = err })
		interval := s.SweepInterval * bucketSweepFactor
		if err != nil {
			s.Logger.Warn("cannot look after the bucket for files; trying again", "error", err)
			interval = s.SweepInterval / probesPerSweep
		} else if s.describeAdoption() != "" {
			// sweep more often, so that the notice goes away soon after the old prefix is deleted
			interval = s.SweepInterval
		}
		if retry.Sleep(ctx, interval) != nil {
			return nil
		}
	}
}

// sweepBucket copies the objects of a restored state from their former cluster's prefix, finds the
// bundles that are lost, and deletes the objects of removed ones.
func (s *Service) sweepBucket(ctx context.Context, last *suspects) error {
	if err := s.undoUnfinishedMoves(ctx); err != nil {
		return err
	}
	// Copy the state before listing, so that the listing includes the pieces of all bundles that
	// are committed in the copy.
	st := s.Store.Copy(nil)
	clusters, err := s.bucket.listClusters(ctx)
	if err != nil {
		return err
	}
	former := s.formerClusters(clusters)
	if len(former) == 0 {
		s.health.changeBucket(func(h *bucketHealth) { h.adoption = adoption{isKnown: true} })
	}
	stored, err := s.bucket.listObjects(ctx, "")
	if err != nil {
		return err
	}
	if err := s.completeBundles(ctx, st, stored, former); err != nil {
		return err
	}
	for _, id := range s.findUnwanted(ctx, maps.Keys(stored), last) {
		for number := range stored[id] {
			if err := s.bucket.removeObject(ctx, id, number); err != nil {
				return err
			}
		}
	}
	return nil
}
