package files

import (
	"bytes"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

func TestBucketThatRefusesWritesIsReported(t *testing.T) {
	n := startNode(t, new(s3test.Fake))
	n.runInBackground(n.Lead)
	admin, manifest := auth.With(t.Context(), auth.Identity{Kind: auth.Admin}), fsmtest.Manifest("data", 1)
	manifest.Pieces = append([]*pb.Piece{{Sha256: fsmtest.Sum("tar"), StoredBytes: 100, PlainBytes: 2048}}, manifest.Pieces...)
	for _, status := range []int{http.StatusForbidden, http.StatusInsufficientStorage} {
		n.fake.SetFaults(s3test.Faults{WriteStatus: status})
		n.awaitWarning("the bucket for files does not work (" + http.StatusText(status))
		_, err := n.BeginUpload(admin, &pb.BeginUploadRequest{Kind: sourceKind, Pool: "p", Client: "ci", Manifest: manifest})
		if !hasReason(err, reason.StoreBroken) {
			t.Errorf("an upload got %v", err)
		}
		if lines := n.ExplainJob(t.Context(), &pb.Job{Spec: &pb.JobSpec{Artifacts: []string{"a"}}}); len(lines) != 1 ||
			!strings.Contains(lines[0], http.StatusText(status)) {
			t.Errorf("the explanation is %q", lines)
		}
	}
	n.fake.SetFaults(s3test.Faults{})
	testenv.WaitUntil(t, "the warning to end", func() bool { return len(n.Warnings()) == 0 })
}

func TestBucketThatRefusesAFollowerIsReported(t *testing.T) {
	for _, faults := range []s3test.Faults{{NoAccess: true}, {WriteStatus: http.StatusForbidden}} {
		n := startNode(t, new(s3test.Fake))
		n.fake.SetFaults(faults)
		n.runInBackground(n.Run)
		n.awaitWarning("the bucket for files does not work")
		n.fake.SetFaults(s3test.Faults{})
		testenv.WaitUntil(t, "the error to end", func() bool { return n.BucketError() == "" })
	}
}

func TestBucketWithoutConditionsGetsNone(t *testing.T) {
	for _, lacks := range []bool{false, true} {
		n := startNode(t, new(s3test.Fake))
		n.fake.SetFaults(s3test.Faults{NoConditions: lacks})
		var signed *pb.SignedRequest
		testenv.WaitUntil(t, "the right headers", func() bool {
			// retry, since hasConditions assumes support if its probe is slow
			var err error
			n.bucket = newBucket(n.Bucket, n.clusterName)
			signed, err = n.bucket.signRequest(t.Context(), unknownPiece("a"), true)
			testenv.Must(t, err)
			return slices.ContainsFunc(signed.Headers, func(h *pb.HttpHeader) bool { return h.Name == "If-None-Match" }) != lacks
		})
	}
}

func TestBucketWhoseListingLagsLacksNothing(t *testing.T) {
	n := startNode(t, new(s3test.Fake))
	p := n.storeSource("source")
	n.fake.SetFaults(s3test.Faults{NoListing: true})
	testenv.Must(t, n.sweepBucket(t.Context(), new(suspects)))
	if missing, err := n.findUndurable(t.Context(), p.bundle, n.readLayout().ruleFor(p.bundle)); len(missing) > 0 || err != nil || n.IsLost(p.bundle.Id) {
		t.Errorf("the bucket lacks %v, with the warnings %q: %v", missing, n.Warnings(), err)
	}
}

func TestBucketMakesWayForAnObjectOfTheRightSize(t *testing.T) {
	n := startNode(t, new(s3test.Fake))
	p := n.storeSource("source")
	n.writePiece(p, "sou")
	if missing, err := n.findUndurable(t.Context(), p.bundle, n.readLayout().ruleFor(p.bundle)); len(missing) != 1 || err != nil || len(n.fake.Keys()) > 0 {
		t.Errorf("the bucket lacks %v, and has %q: %v", missing, n.fake.Keys(), err)
	}
}

func TestBucketsDamagedObjectCountsAsLostUntilItIsRepaired(t *testing.T) {
	n := startNode(t, new(s3test.Fake))
	p := n.storeSource("source")
	n.writePiece(p, "sourcd")
	if _, err := n.fetchFromBucket(t.Context(), p); !hasReason(err, reason.Expired) || !n.hasWarning("are lost (1)") {
		t.Errorf("got %v, and the warnings %q", err, n.Warnings())
	}
	n.writePiece(p, "source")
	n.runInBackground(n.Run)
	testenv.WaitUntil(t, "the warning to end", func() bool { return len(n.Warnings()) == 0 })
}

// restoreAsOtherCluster restores the node's state as that of the cluster "old".
func (n *testNode) restoreAsOtherCluster() {
	var snapshot bytes.Buffer
	_, err := n.Store.Copy(nil).WriteTo(&snapshot)
	testenv.Must(n.t, err)
	n.apply(&pb.Command{Op: &pb.Command_StageSnapshot{StageSnapshot: &pb.StageSnapshot{Upload: 1, Data: snapshot.Bytes()}}})
	n.apply(&pb.Command{
		Op: &pb.Command_RestoreSnapshot{
			RestoreSnapshot: &pb.RestoreSnapshot{Upload: 1, Parts: 1, Cluster: "old", Undoable: true},
		},
	})
}

func TestRestoreSaysWhenTheOldPrefixMayGo(t *testing.T) {
	n := startNode(t, new(s3test.Fake))
	p := n.storeSource("source")
	old := n.bucket.keyIn("old", p.bundle.Id, 0)
	n.fake.SetObject(old, []byte("source"))
	n.fake.SetObject(n.bucket.key(p), nil)
	n.restoreAsOtherCluster()
	n.awaitWarning("finding out which stored files are left to copy")
	n.fake.SetFaults(s3test.Faults{NoCopies: true})
	n.runInBackground(n.Lead)
	n.awaitWarning("left, pieces: 1): do not delete that prefix yet")
	n.fake.SetFaults(s3test.Faults{})
	n.awaitWarning("prefix s3://files/ci/old/: you may delete it now")
	if !slices.Contains(n.fake.Keys(), n.bucket.key(p)) {
		t.Errorf("the bucket has only %q", n.fake.Keys())
	}
	n.fake.SetObject(old, nil)
	testenv.WaitUntil(t, "the notice to end", func() bool { return len(n.Warnings()) == 0 })
}

func TestBucketThatAnswers403ForMissingObjectsWorks(t *testing.T) {
	n := startNode(t, new(s3test.Fake))
	n.fake.SetFaults(s3test.Faults{HidesMissing: true})
	_, err := n.bucket.readID(t.Context())
	testenv.Must(t, err)
	if id, err := n.bucket.readID(t.Context()); id == "" || err != nil {
		t.Errorf("the id is %q: %v", id, err)
	}
	if _, err := n.bucket.measureObject(t.Context(), unknownPiece("a")); !errors.Is(err, errNoObject) {
		t.Errorf("a missing piece gives %v", err)
	}
	n.fake.SetFaults(s3test.Faults{NoAccess: true})
	if _, err := n.bucket.measureObject(t.Context(), unknownPiece("a")); err == nil || errors.Is(err, errNoObject) {
		t.Errorf("wrong credentials give %v", err)
	}
}

func TestBucketFollowsItsRegion(t *testing.T) {
	n := startNode(t, new(s3test.Fake))
	n.fake.SetFaults(s3test.Faults{Region: "first"})
	testenv.WaitUntil(t, "a download that is signed for the region", func() bool {
		n.bucket = newBucket(n.Bucket, n.clusterName) // a slow probe is not repeated for a minute
		signed, err := n.bucket.signRequest(t.Context(), unknownPiece("a"), false)
		testenv.Must(t, err)
		return strings.Contains(signed.Url, "%2Ffirst%2F")
	})
	p, ctx := n.storeSource("source"), t.Context()
	for i, request := range []func() error{
		func() error { return n.bucket.putProbe(ctx, false) },
		func() error { return n.bucket.downloadPiece(ctx, p, new(strings.Builder)) },
		func() error { _, err := n.bucket.listClusters(ctx); return err },
		func() error { return n.bucket.adoptPiece(ctx, p, []string{n.clusterName()}) },
		func() error { return n.bucket.removeObject(ctx, p.bundle.Id, p.number) },
	} {
		n.fake.SetFaults(s3test.Faults{Region: "region-" + strconv.Itoa(i)})
		if err := request(); err != nil {
			t.Errorf("request %d: %v", i, err)
		}
	}
}
