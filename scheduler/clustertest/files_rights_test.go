//go:build linux

package clustertest

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func TestFilesFollowRights(t *testing.T) {
	c := startFileCluster(t, Options{Nodes: 1})
	n, ctx := c.Nodes[0], c.Context()
	otherPool, rival, narrow := c.NewPool("q", nil), c.NewClient("rival"), c.NewClient("narrow", "q")
	viewer, _ := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	own, rivals := c.startAttempt(c.ci), c.startAttempt(rival)
	source, done := c.upload(c.ci, n, newTestBundle(nil), sourceKind), c.makeArtifacts(n)
	cache, early := c.upload(c.worker, n, newTestBundle(own), cacheKind), c.upload(c.worker, n, newTestBundle(own), artifactsKind)
	wrongKey := proto.CloneOf(own)
	wrongKey.InstanceKey = []byte("another worker's")

	list, err := c.filesOf(c.ci).ListCaches(ctx, &pb.ListCachesRequest{})
	if err != nil || len(list.Caches) != 1 || list.Caches[0].Job != own.Job {
		t.Fatalf("the client's caches: %v, %v", list, err)
	}
	get := func(with capability.Capability, b *testBundle, proof *pb.LeaseProof) error {
		return errorOf(c.getPiece(with, n, b.ref(1, proof)))
	}
	put := func(with capability.Capability, b *testBundle, proof *pb.LeaseProof) error {
		return c.putPiece(with, n, b.ref(1, proof), b.pieces[1])
	}
	findCache := func(proof *pb.LeaseProof) error {
		return errorOf(c.filesOf(c.worker).FindBundle(ctx, &pb.FindBundleRequest{
			Proof:      proof,
			CacheScope: list.Caches[0].Scope,
			By:         &pb.FindBundleRequest_CacheName{CacheName: list.Caches[0].Name},
		}))
	}
	findArtifacts := func(with capability.Capability) error {
		return errorOf(c.filesOf(with).FindBundle(ctx, &pb.FindBundleRequest{By: &pb.FindBundleRequest_ArtifactsOf{ArtifactsOf: done.proof.Job}}))
	}
	for _, try := range []struct {
		what string
		err  error
		why  string
	}{
		{"own artifacts", findArtifacts(c.ci), ""},
		{"artifacts with a read-only capability", get(viewer, done, nil), ""},
		{"own cache", findCache(own), ""},
		{"a piece of the own cache", get(c.worker, cache, own), ""},
		{"another client's artifacts", findArtifacts(rival), reason.Denied},
		{"a piece of another client's artifacts", get(rival, done, nil), reason.Denied},
		{"artifacts before the result", get(c.ci, early, nil), reason.Refused},
		{"artifacts that are no input", get(c.worker, done, own), reason.Denied},
		{"artifacts by job, as a worker", findArtifacts(c.worker), reason.Denied},
		{"a source, as its client", get(c.ci, source, nil), reason.Denied},
		{"another job's source", get(c.worker, source, own), reason.Denied},
		{"a cache, as an admin", get(c.Admin, cache, nil), reason.Denied},
		{"another client's cache", findCache(rivals), reason.Denied},
		{"a piece of another client's cache", get(c.worker, cache, rivals), reason.Denied},
		{"no proof", get(c.worker, cache, nil), reason.Denied},
		{"another pool's capability", get(otherPool, cache, own), reason.Denied},
		{"another instance key", get(c.worker, cache, wrongKey), reason.Fenced},
		{"an ended lease", get(c.worker, cache, done.proof), reason.Fenced},
		{"writing another client's source", put(rival, source, nil), reason.Denied},
		{"committing another client's source", errorOf(c.commitUpload(rival, source)), reason.Denied},
		{"writing a source as a worker", put(c.worker, source, own), reason.Denied},
		{"writing another lease's artifacts", put(c.worker, early, rivals), reason.Denied},
		{"writing artifacts as a client", put(c.ci, early, own), reason.Denied},
		{"signing an upload with a read-only capability",
			errorOf(c.filesOf(viewer).SignPiece(ctx, &pb.SignPieceRequest{Ref: source.ref(0, nil), Put: true})), reason.Denied},
		{"a source for a forbidden pool", errorOf(c.beginUpload(narrow, newTestBundle(nil), sourceKind)), reason.Denied},
		{"a cache from a client", errorOf(c.beginUpload(c.ci, newTestBundle(own), cacheKind)), reason.Denied},
		{"artifacts after the result", errorOf(c.beginUpload(c.worker, newTestBundle(done.proof), artifactsKind)), reason.Fenced},
		{"no manifest", errorOf(c.beginUpload(c.ci, &testBundle{}, sourceKind)), reason.Invalid},
		{"a path as an id", get(c.ci, &testBundle{id: "../node-id"}, nil), reason.Invalid},
		{"listing another client's caches", errorOf(c.filesOf(rival).ListCaches(ctx, &pb.ListCachesRequest{Client: "ci"})), reason.Denied},
		{"clearing another client's caches", errorOf(c.filesOf(rival).ClearCaches(ctx, &pb.ClearCachesRequest{Pool: "p", Client: "ci"})), reason.Denied},
	} {
		if try.why != "" {
			c.checkRefused(try.what, try.err, try.why, "")
		} else if try.err != nil {
			t.Errorf("%s: %v", try.what, try.err)
		}
	}
	if list, err := c.filesOf(rival).ListCaches(ctx, &pb.ListCachesRequest{}); err != nil || len(list.Caches) > 0 {
		t.Errorf("another client sees %v, %v", list, err)
	}

	_, err = c.Client(c.Admin).Admin().SetCacheReader(ctx, &pb.SetCacheReaderRequest{Client: "rival", Reads: "ci"})
	c.must(err)
	c.checkReadable(c.worker, n, cache, rivals)
	if cleared, err := c.filesOf(c.ci).ClearCaches(ctx, &pb.ClearCachesRequest{Pool: "p"}); err != nil || cleared.Caches != 1 {
		t.Errorf("cleared %v, %v", cleared, err)
	}
	c.checkRefused("a cleared cache", findCache(own), reason.NotFound, "")
}
