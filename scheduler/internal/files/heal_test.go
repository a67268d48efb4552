package files

import (
	"crypto/sha256"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// storeDamagedSource stores a source of four pieces, of which only number 2 is intact.
func (n *testNode) storeDamagedSource(pieceBytes int) *fsm.Bundle {
	content := strings.Repeat("x", pieceBytes)
	sum := sha256.Sum256([]byte(content))
	manifest := &pb.Manifest{Pieces: slices.Repeat([]*pb.Piece{{Sha256: sum[:], StoredBytes: int64(pieceBytes)}}, 4)}
	id := n.apply(fsmtest.BeginBundle(&pb.Bundle{
		Id:       fsmtest.BundleID("s"),
		Kind:     sourceKind,
		Pool:     "p",
		Client:   "ci",
		Manifest: manifest,
		InBucket: n.fake != nil,
	}, nil, 0)).ID
	n.apply(fsmtest.CommitBundle(id, nil))
	b, _ := n.Store.Copy(nil).Bundle(id)
	for i, first := range []string{"y", "y", "x", "y"} {
		n.writePiece(pieceID{b, uint32(i)}, first+content[1:])
	}
	return b
}

func (n *testNode) wantUndurable(b *fsm.Bundle, want ...uint32) {
	n.t.Helper()
	if got, err := n.findUndurable(n.t.Context(), b, n.readLayout().ruleFor(b)); err != nil || !slices.Equal(got, want) {
		n.t.Errorf("an upload must send the pieces %v, want %v: %v", got, want, err)
	}
}

func TestUploadHealsSmallSourceThatNobodyHasRead(t *testing.T) {
	for _, fake := range []*s3test.Fake{nil, {}} {
		n := startNode(t, fake)
		n.wantUndurable(n.storeDamagedSource(100), 0, 1, 3)
	}
}

func TestUploadHealsAllPiecesAfterOneFailedRead(t *testing.T) {
	for _, fake := range []*s3test.Fake{nil, {}} {
		n := startNode(t, fake)
		b := n.storeDamagedSource(1 << 19)
		n.wantUndurable(b) // The source is too large for its pieces to be verified at every upload.
		if fake == nil {
			n.scrubPiece(t.Context(), pieceID{b, 1})
		} else if _, err := n.fetchFromBucket(t.Context(), pieceID{b, 1}); err == nil {
			t.Fatal("the damage was not noticed")
		}
		n.wantUndurable(b, 0, 1, 3)
	}
}

func TestUnreadablePieceIsNoCopy(t *testing.T) {
	if runtime.GOOS == "windows" || os.Geteuid() == 0 {
		t.Skip("no mode keeps this user from reading")
	}
	n := startNode(t, nil)
	p := n.storeSource("source")
	testenv.Must(t, os.Chmod(n.disk.path(p), 0))
	n.runInBackground(n.Run)
	n.awaitWarning("are lost (1)")
	n.wantUndurable(p.bundle, 0)
	testenv.Must(t, os.Chmod(n.disk.path(p), 0o600))
	n.wantUndurable(p.bundle)
}

func TestListLeavesOutCachesThatNoNodeHas(t *testing.T) {
	n := startNode(t, nil)
	n.apply(fsmtest.RegisterWorker("p", "w", 1))
	job, holder := n.apply(fsmtest.Submit("ci", "p", "", func(c *pb.SubmitJob) { c.GrantTo = "w" })), fsmtest.Holder("p", "w")
	for _, name := range []string{"kept", "lost"} {
		cache := &pb.Bundle{Id: fsmtest.BundleID(name), Kind: cacheKind, CacheName: name, Lease: uint64(job.Lease), Manifest: fsmtest.Manifest(name, 4)}
		n.apply(fsmtest.BeginBundle(cache, holder, 0))
		if b, _ := n.Store.Copy(nil).Bundle(cache.Id); name == "kept" {
			n.writePiece(pieceID{b, 0}, name)
		}
		n.apply(fsmtest.CommitBundle(cache.Id, holder))
	}
	_, found := n.findGaps(t.Context())
	n.noteShortfall(found)
	list, err := n.ListCaches(auth.With(t.Context(), auth.Identity{Kind: auth.Admin}), &pb.ListCachesRequest{})
	if err != nil || len(list.Caches) != 1 || list.Caches[0].Name != "kept" {
		t.Errorf("got %v, %v", list, err)
	}
}

func TestJobWaitsWhileItsSourceIsUploadedAgain(t *testing.T) {
	n := startNode(t, nil)
	source := &pb.Bundle{Id: fsmtest.BundleID("s"), Kind: sourceKind, Pool: "p", Client: "ci", Manifest: fsmtest.Manifest("s", 1), InBucket: true}
	n.apply(fsmtest.BeginBundle(source, nil, 0))
	n.apply(fsmtest.CommitBundle(source.Id, nil))
	want := func(when string, waits bool) {
		t.Helper()
		b, _ := n.Store.Copy(nil).Bundle(source.Id)
		_, found := n.findGaps(t.Context())
		err := n.explainAbsence(caller{Identity: auth.Identity{Kind: auth.Worker}}, pieceID{b, 0}, nil)
		if (found.awaited[b.Id] != "") != waits || hasReason(err, reason.FilesAway) != waits {
			t.Errorf("%s, the leader says %q, and a worker gets: %v", when, found.awaited[b.Id], err)
		}
	}
	b, _ := n.Store.Copy(nil).Bundle(source.Id)
	submit := func(c *pb.SubmitJob) { c.Upload = b.Digest }
	n.apply(fsmtest.Submit("ci", "p", "", submit))
	source.InBucket = false
	n.apply(fsmtest.BeginBundle(source, nil, 0))
	want("while it moves from the bucket to the nodes", true)
	n.apply(fsmtest.Submit("ci", "p", "", submit))
	want("until the move is committed", true)
	n.apply(fsmtest.CommitBundle(source.Id, nil))
	n.apply(fsmtest.Submit("ci", "p", "", submit))
	want("once the upload is over", false)
}
