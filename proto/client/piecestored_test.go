package client

import (
	"context"
	"crypto/rand"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// narrowFiles is a file service behind a link that loses large pieces until it is repaired.
type narrowFiles struct {
	pb.UnimplementedFileServiceServer
	isRepaired atomic.Bool
}

func (*narrowFiles) BeginUpload(_ context.Context, r *pb.BeginUploadRequest) (*pb.BeginUploadReply, error) {
	reply := &pb.BeginUploadReply{Bundle: &pb.Bundle{Committed: len(r.Pieces) > 0}}
	if len(r.Pieces) == 0 {
		reply.Missing = []uint32{0}
	}
	return reply, nil
}

func (f *narrowFiles) PutPiece(stream pb.FileService_PutPieceServer) error {
	first, err := stream.Recv()
	if err == nil && len(first.Data) > smallUploadBytes && !f.isRepaired.Load() {
		<-stream.Context().Done()
		return stream.Context().Err()
	}
	return stream.SendAndClose(&pb.PutPieceReply{})
}

func (*narrowFiles) CommitUpload(context.Context, *pb.CommitUploadRequest) (*pb.CommitUploadReply, error) {
	return &pb.CommitUploadReply{Bundle: &pb.Bundle{Committed: true}}, nil
}

func packRandomFile(t *testing.T, size int) *bundle.Packed {
	root, err := os.OpenRoot(t.TempDir())
	testenv.Must(t, err)
	t.Cleanup(func() { root.Close() })
	data := make([]byte, size)
	rand.Read(data)
	testenv.Must(t, root.WriteFile("file", data, 0o600))
	selection, err := bundle.All(root, bundle.Limits{})
	testenv.Must(t, err)
	scratch, err := os.CreateTemp(t.TempDir(), "")
	testenv.Must(t, err)
	t.Cleanup(func() { scratch.Close() })
	packed, err := bundle.Pack(t.Context(), root, selection, scratch, bundle.PackOptions{})
	testenv.Must(t, err)
	return packed
}

func TestSmallUploadsAreNoProgressOfAStalledOne(t *testing.T) {
	small, large := packRandomFile(t, 100), packRandomFile(t, 2*smallUploadBytes)
	synctest.Test(t, func(t *testing.T) {
		files := &narrowFiles{}
		var stored atomic.Int32
		cl := newMemoryCluster(t, &fakeNode{files: files}).client(t, Options{RetryFor: time.Hour, PieceStored: func() { stored.Add(1) }})
		upload := func(kind pb.BundleKind, packed *bundle.Packed) {
			if _, err := cl.UploadBundle(t.Context(), &pb.BeginUploadRequest{Kind: kind}, packed, nil); err != nil {
				t.Errorf("an upload of %d bytes: %v", bundle.StoredBytes(packed.Manifest), err)
			}
		}
		var stalled sync.WaitGroup
		stalled.Go(func() { upload(pb.BundleKind_BUNDLE_ARTIFACTS, large) })
		for range 4 {
			upload(pb.BundleKind_BUNDLE_ARTIFACTS, small)
			upload(pb.BundleKind_BUNDLE_CACHE, small) // its pieces travel separately
			testenv.Must(t, retry.Sleep(t.Context(), 10*time.Minute))
		}
		if n := stored.Load(); n != 0 {
			t.Errorf("%d pieces count as progress while the large upload stalls", n)
		}
		files.isRepaired.Store(true)
		stalled.Wait()
		if n := stored.Load(); n != 1 {
			t.Errorf("%d pieces count as progress after the repair, want 1", n)
		}
	})
}
