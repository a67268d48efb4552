package files

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/state/statetest"
)

// testNode is the service of a cluster's only node, with the pool p and the client ci. Nothing runs in the
// background until a test starts it.
type testNode struct {
	*Service
	t    *testing.T
	fake *s3test.Fake // nil: it has no bucket
}

func startNode(t *testing.T, fake *s3test.Fake) *testNode {
	c := Config{Name: "n1", Dir: t.TempDir(), Store: statetest.Start(t, nil), SweepInterval: 20 * time.Millisecond, Logger: hclog.NewNullLogger()}
	if fake != nil {
		var err error
		c.Bucket, err = s3.Open("s3://files/ci", s3.Options{Endpoint: fake.Start(t)})
		testenv.Must(t, err)
	}
	n := &testNode{New(c), t, fake}
	n.apply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}})
	n.apply(fsmtest.CreatePool("p", nil))
	n.apply(fsmtest.AddClient("ci", 1))
	return n
}

func (n *testNode) apply(c *pb.Command) fsm.Result {
	n.t.Helper()
	r, err := n.Store.Propose(n.t.Context(), c)
	testenv.Must(n.t, err)
	return r
}

// runInBackground runs a role of the service until the test ends.
func (n *testNode) runInBackground(role func(context.Context) error) {
	var running sync.WaitGroup
	running.Go(func() { _ = role(n.t.Context()) }) // it returns the context's error
	n.t.Cleanup(running.Wait)
}

func (n *testNode) hasWarning(text string) bool {
	return strings.Contains(strings.Join(n.Warnings(), "\n"), text)
}

func (n *testNode) awaitWarning(text string) {
	n.t.Helper()
	testenv.WaitUntil(n.t, "the warning "+text, func() bool { return n.hasWarning(text) })
}

// storeSource stores a source whose only piece is content.
func (n *testNode) storeSource(content string) pieceID {
	n.t.Helper()
	id := n.apply(fsmtest.BeginBundle(&pb.Bundle{
		Id:       fsmtest.BundleID(content),
		Kind:     sourceKind,
		Pool:     "p",
		Client:   "ci",
		Manifest: fsmtest.Manifest(content, int64(len(content))),
		InBucket: n.fake != nil,
	}, nil, 0)).ID
	b, _ := n.Store.Copy(nil).Bundle(id)
	n.writePiece(pieceID{b, 0}, content)
	n.apply(fsmtest.CommitBundle(id, nil))
	b, _ = n.Store.Copy(nil).Bundle(id)
	return pieceID{b, 0}
}

func (n *testNode) writePiece(p pieceID, content string) {
	if n.fake != nil {
		n.fake.SetObject(n.bucket.key(p), []byte(content))
		return
	}
	testenv.Must(n.t, n.disk.makeDir())
	testenv.Must(n.t, os.WriteFile(n.disk.path(p), []byte(content), 0o600))
}

func (n *testNode) hasFile(p pieceID) bool {
	_, err := os.Stat(n.disk.path(p))
	return err == nil
}

// unknownPiece returns a piece of a bundle that the state does not have.
func unknownPiece(name string) pieceID {
	return pieceID{&fsm.Bundle{Bundle: &pb.Bundle{Id: fsmtest.BundleID(name), Manifest: fsmtest.Manifest(name, 1)}}, 0}
}

func TestScrubDropsDamagedPieces(t *testing.T) {
	n := startNode(t, nil)
	good, flipped, partial := n.storeSource("good"), n.storeSource("flipped"), n.storeSource("partial")
	n.writePiece(flipped, "glipped")
	n.writePiece(partial, "par") // an operator is still copying it
	n.runInBackground(n.Run)
	n.awaitWarning("are lost (2)")
	for _, p := range []pieceID{good, partial} {
		n.scrubPiece(t.Context(), p)
		if !n.hasFile(p) {
			t.Errorf("%s was dropped", n.disk.path(p))
		}
	}
}

func TestWarningNamesTheJobsOfLostFiles(t *testing.T) {
	n := startNode(t, nil)
	source := n.storeSource("source")
	n.apply(fsmtest.RegisterWorker("p", "w", 1))
	job, holder := n.apply(fsmtest.Submit("ci", "p", "", func(c *pb.SubmitJob) { c.GrantTo = "w" })), fsmtest.Holder("p", "w")
	id := n.apply(fsmtest.BeginBundle(&pb.Bundle{
		Id:       fsmtest.BundleID("a"),
		Kind:     artifactsKind,
		Lease:    uint64(job.Lease),
		Manifest: fsmtest.Manifest("a", 1),
	}, holder, 0)).ID
	n.apply(fsmtest.CommitBundle(id, holder))
	n.apply(fsmtest.Submit("ci", "p", "", func(c *pb.SubmitJob) { c.Upload = source.bundle.Digest }))
	stored, missing, err := CountMissing(t.Context(), n.Dir, n.clusterName(), n.Store.Copy(nil))
	if stored != 2 || missing != 1 || err != nil {
		t.Errorf("the node lacks %d of %d bundles, want 1 of 2: %v", missing, stored, err)
	}
	testenv.Must(t, os.Remove(n.disk.path(source)))
	n.runInBackground(n.Run)
	n.awaitWarning("are lost (2), made by job 1, needed by job 2:")
}

// Raft counts an entry as applied as soon as it is queued for the state machine. awaitIndex must
// wait for the state itself, or a node would refuse new bundles as unknown.
func TestAwaitIndexWaitsForTheState(t *testing.T) {
	n := startNode(t, nil)
	applied := make(chan error, 1)
	n.Store.View(func(*fsm.State) { // the view blocks commands until it returns
		before := n.node.Status().Applied
		n.Store.ProposeAsync(fsmtest.AddClient("other", 1), func(_ fsm.Result, err error) { applied <- err })
		for tick := time.Tick(time.Millisecond); n.node.Status().Applied == before; {
			<-tick
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if n.awaitIndex(ended, before+1) == nil {
			t.Error("the entry counts as applied, but the state does not have it")
		}
	})
	testenv.Must(t, testenv.Receive(t, applied))
	testenv.Must(t, n.awaitIndex(t.Context(), n.node.Status().Applied))
}

func TestErrorForLostArtifactsSaysThatACopyHelps(t *testing.T) {
	err := lostPiece(pieceID{bundle: &fsm.Bundle{Bundle: &pb.Bundle{Kind: artifactsKind}}}, "no node has it")
	if !strings.Contains(err.Error(), "bring back a copy") {
		t.Errorf("got %v", err)
	}
}
