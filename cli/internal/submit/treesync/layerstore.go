package treesync

import (
	"context"
	"time"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// layerStore implements upload.Store. It stores layers in the cluster, for the pool and client of
// req.
type layerStore struct {
	cl  *client.Client
	req *pb.SubmitRequest
}

func (s *layerStore) describeLayer(m *pb.Manifest) *pb.BeginUploadRequest {
	return &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_SOURCE, Pool: s.req.Pool, Client: s.req.Client, Manifest: m}
}

func (s *layerStore) Put(ctx context.Context, packed *bundle.Packed, progress func(sent, total int64)) error {
	_, err := s.cl.UploadBundle(ctx, s.describeLayer(nil), packed, progress)
	return err
}

func (s *layerStore) Renew(ctx context.Context, m *pb.Manifest) (bool, error) {
	reply, err := s.cl.Files().BeginUpload(ctx, s.describeLayer(m))
	// The cluster no longer has the layer, and has no room for it. Report it as lost, because its
	// replacement may be smaller.
	if client.Reason(err) == reason.Full {
		return false, nil
	}
	return reply.GetBundle().GetCommitted() && len(reply.GetMissing()) == 0, err
}

// findChunksTimeout limits the wait for a new leader, which first has to read the earlier uploads.
const findChunksTimeout = 15 * time.Second

// findChunks is an upload.FindChunksFunc. After an error, the upload merely borrows less.
func (s *layerStore) findChunks(ctx context.Context, chunks []*pb.Piece) (donors []*pb.Donor) {
	ctx, cancel := context.WithTimeout(ctx, findChunksTimeout)
	defer cancel()
	req := &pb.FindChunksRequest{Pool: s.req.Pool, Client: s.req.Client}
	for _, chunk := range chunks {
		req.Digests = append(req.Digests, chunk.Sha256)
	}
	for {
		reply, err := s.cl.Files().FindChunks(ctx, req)
		if err != nil {
			return donors
		}
		donors = reply.Donors
		if !reply.Incomplete {
			return donors
		}
	}
}
