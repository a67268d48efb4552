package transfer

import (
	"context"
	"io"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer/pieces"
)

// ReadLayers opens a layered upload and calls use with its tree. It may call use again after an
// outage of the cluster. use reports whether it has read the whole upload.
func (a *Attempt) ReadLayers(ctx context.Context, log io.Writer, use func(context.Context, *layers.Tree) (isWhole bool, err error)) error {
	return a.downloadNeeded(ctx, "the uploaded directory", log, func(ctx context.Context, cluster Cluster) (err error) {
		source, err := a.openSource(ctx, cluster)
		if err != nil {
			return err
		}
		borrowed, err := source.followRecipes(ctx)
		defer func() { err = source.explainLoss(ctx, borrowed, err) }()
		if err != nil {
			return err
		}
		defer source.startPrefetching(ctx, borrowed)()
		limits := a.grant.Limits()
		// allow twice the limits, since .git comes in addition to the files
		limits.Files = 2 * limits.Files
		limits.Bytes = 2 * limits.Bytes
		upload, err := layers.Open(ctx, a.grant.Spec.GetLayers(), source.layers, limits)
		if err != nil {
			return err
		}
		isWhole, err := use(ctx, upload)
		if err == nil && isWhole { // do not count an update of a kept workspace, which reads only a small part
			for _, record := range source.records {
				a.CountDownload(record)
			}
		}
		return err
	})
}

// source holds the bundles of a layered upload, in the order of the job's spec.
type source struct {
	records []*pb.Bundle
	layers  []*bundle.Reader

	mu        sync.Mutex               // held only while the donors are opened
	donors    map[string]pieces.Bundle // by digest
	manifests map[string]*pb.Manifest  // of the donors
}

func (a *Attempt) openSource(ctx context.Context, cluster Cluster) (*source, error) {
	ids := append([]string{a.grant.Files.GetSource()}, a.grant.Files.GetMoreLayers()...)
	layerCount := max(0, len(ids)-len(a.grant.Spec.GetLayers().GetDonors()))
	s := &source{
		records: make([]*pb.Bundle, len(ids)), layers: make([]*bundle.Reader, layerCount),
		donors: map[string]pieces.Bundle{}, manifests: map[string]*pb.Manifest{},
	}
	var lookups errgroup.Group
	for i := range s.layers {
		lookups.Go(func() (err error) {
			s.layers[i], s.records[i], err = a.openBundle(ctx, cluster, ids[i])
			return err
		})
	}
	for i := layerCount; i < len(ids); i++ {
		lookups.Go(func() (err error) {
			s.records[i], err = a.openDonor(ctx, cluster, ids[i], s)
			return err
		})
	}
	return s, lookups.Wait()
}
