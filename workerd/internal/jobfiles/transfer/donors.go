package transfer

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/donor"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const piecesPrefetchedAtOnce = 4

func (a *Attempt) openDonor(ctx context.Context, cluster Cluster, id string, s *source) (*pb.Bundle, error) {
	fetch, record, err := cluster.OpenPieces(ctx, a.describeLookup(id))
	if err != nil {
		return nil, err
	}
	if !donor.IsDonor(record.Manifest) {
		return nil, fmt.Errorf("%w: upload %s is no donor", bundle.ErrDamaged, id)
	}
	digest := bundle.Digest(record.Manifest)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.donors[digest] = a.openKept(record, fetch)
	s.manifests[digest] = record.Manifest
	return record, nil
}

// followRecipes replaces each recipe among the layers with the layer that it describes. It returns the
// pieces that these layers need.
func (s *source) followRecipes(ctx context.Context) (needed []donor.Piece, err error) {
	if len(s.donors) == 0 {
		return nil, nil
	}
	fetch := func(ctx context.Context, p donor.Piece) ([]byte, error) {
		return s.donors[p.Donor].Fetch(ctx, p.Number)
	}
	recipes := make([]*pb.Recipe, len(s.layers))
	var reads errgroup.Group
	reads.SetLimit(piecesPrefetchedAtOnce)
	for i, reader := range s.layers {
		reads.Go(func() (err error) {
			recipes[i], err = donor.ReadRecipe(ctx, reader)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	for i, recipe := range recipes {
		if recipe == nil {
			continue
		}
		layer, err := donor.OpenLayer(recipe, s.manifests, fetch)
		if err != nil {
			return nil, err
		}
		s.layers[i] = layer.Reader
		needed = append(needed, layer.Pieces...)
	}
	return needed, nil
}

// startPrefetching downloads several pieces at once into the worker's store. A layer's reader alone
// would fetch one at a time.
func (s *source) startPrefetching(ctx context.Context, needed []donor.Piece) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		fetches, ctx := errgroup.WithContext(ctx)
		fetches.SetLimit(piecesPrefetchedAtOnce)
		isStarted := map[donor.Piece]bool{}
		for _, p := range needed {
			if !isStarted[p] && ctx.Err() == nil {
				isStarted[p] = true
				fetches.Go(func() error { return s.donors[p.Donor].Prefetch(ctx, p.Number) })
			}
		}
		_ = fetches.Wait() // the reader fetches a missing piece again, and reports the error
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// errLostDonor is no fault of the job. Another worker may have kept the piece, and otherwise the client sends it again.
var errLostDonor = errors.New("the cluster has lost files that this upload builds on")

// explainLoss returns errLostDonor if err says that the cluster has lost a piece of an upload that borrows, and
// otherwise err. It then asks for all needed pieces: the cluster finds damage by reading, and would otherwise lend
// a second damaged donor to the next job.
func (s *source) explainLoss(ctx context.Context, needed []donor.Piece, err error) error {
	isLost := client.Reason(err) == reason.Expired || status.Code(err) == codes.DataLoss
	if !isLost || len(s.donors) == 0 {
		return err
	}
	isRead := map[donor.Piece]bool{}
	for _, p := range needed {
		if isRead[p] {
			continue
		}
		isRead[p] = true
		if _, err := s.donors[p.Donor].Fetch(ctx, p.Number); IsOutage(err) {
			break
		}
	}
	return fmt.Errorf("%w: %s", errLostDonor, client.Message(err))
}
