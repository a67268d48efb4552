//go:build linux

package clustertest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler"
)

const (
	artifactsKind = pb.BundleKind_BUNDLE_ARTIFACTS
	sourceKind    = pb.BundleKind_BUNDLE_SOURCE
	cacheKind     = pb.BundleKind_BUNDLE_CACHE
)

func TestFilesAreCommittedOnlyWhenDurable(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := startFileCluster(t, Options{})
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.breakFiles(n1)
	repair := c.breakFiles(n2)
	b := newTestBundle(nil)
	_, err := c.beginUpload(c.ci, b, sourceKind)
	c.must(err)
	c.checkRefused("other bytes", c.putPiece(c.ci, n3, b.ref(1, nil), make([]byte, 100)), reason.Invalid, "SHA-256")
	c.checkRefused("too many bytes", c.putPiece(c.ci, n3, b.ref(1, nil), b.pieces[0]), reason.Invalid, "size")
	c.checkRefused("no such piece", c.putPiece(c.ci, n3, b.ref(2, nil), b.pieces[1]), reason.Invalid, "no piece 2")
	c.checkRefused("one working disk", c.putPiece(c.ci, n3, b.ref(1, nil), b.pieces[1]), reason.StoreBroken, "node n2 cannot write to its disk")
	if missing, err := c.commitUpload(c.ci, b); err != nil || !slices.Equal(missing, []uint32{0, 1}) {
		t.Fatalf("with one copy of one piece, the commit misses %v: %v", missing, err)
	}

	repair()
	c.upload(c.ci, n1, b, sourceKind) // through the node whose disk is still broken
	c.awaitStored(b, n2, n3)
	c.checkReadable(c.ci, n1, c.makeArtifacts(n1), nil)
	c.awaitWarning(c.Client(c.Admin, n1), "cannot store files")
	first := b.id
	if missing, err := c.beginUpload(c.ci, b, sourceKind); err != nil || len(missing) > 0 || b.id != first {
		t.Errorf("the same source again misses %v, and is %s instead of %s: %v", missing, b.id, first, err)
	}
}

func TestFilesSurviveTheReplacementOfAllNodes(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := startFileCluster(t, Options{})
	b := c.makeArtifacts(c.Followers()[0])
	for i, n := range c.Nodes {
		n.Stop()
		n.Wipe()
		c.checkReadable(c.ci, c.Nodes[(i+1)%3], b, nil)
		n.Start()
		c.awaitReady(n)
	}
	c.awaitStored(b, c.Nodes...)
}

func TestFilesAreRepaired(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := startFileCluster(t, Options{SweepEvery: 200 * time.Millisecond})
	b, source := c.makeArtifacts(c.Nodes[0]), c.upload(c.ci, c.Nodes[0], newTestBundle(nil), sourceKind)
	c.awaitStored(b, c.Nodes...)
	c.awaitStored(source, c.Nodes...)
	for _, n := range c.Nodes[:2] {
		c.must(os.WriteFile(c.piecePath(n, b, 0), make([]byte, len(b.pieces[0])), 0o600))
		c.must(os.Remove(c.piecePath(n, b, 1)))
	}
	c.checkReadable(c.ci, c.Nodes[0], b, nil)
	c.awaitStored(b, c.Nodes...) // nobody has read the second node's copy

	lost := []string{}
	for _, n := range c.Nodes {
		lost = append(lost, c.piecePath(n, b, 0), c.piecePath(n, source, 0))
	}
	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, path := range lost {
		c.must(os.Remove(path))
	}
	for _, n := range c.Nodes {
		n.Start()
	}
	c.awaitReady(c.Nodes[0])
	c.awaitWarning(c.Client(c.Admin, c.Nodes[0]), "are lost (2)")
	c.checkRefused("a lost piece",
		c.whileBusy(func() error { return errorOf(c.getPiece(c.ci, c.Nodes[0], b.ref(0, nil))) }), reason.Expired, "run the job again")
	c.awaitStored(c.upload(c.ci, c.Nodes[1], source, sourceKind), c.Nodes...)
}

func TestFilesOnOneNodeAreGuarded(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := startFileCluster(t, Options{})
	leader, followers := c.leaderAndFollowers()
	keeper, emptied := followers[0], followers[1]
	c.breakFiles(leader)
	b := c.makeArtifacts(keeper)
	emptied.Stop()
	c.must(os.RemoveAll(filepath.Join(emptied.DataDir(), scheduler.FilesDir)))
	repair := c.breakFiles(emptied)
	emptied.Start()
	c.awaitUnready(emptied, "copying artifacts and uploaded directories that too few other nodes have (1 left)")

	admin := c.Client(c.Admin)
	c.Wait("only "+keeper.Name+" to be needed for files", func() bool {
		list, err := admin.Members().ListMembers(c.Context(), &pb.ListMembersRequest{CheckStop: true})
		c.must(err)
		return len(list.StopChecks) == 3 && !slices.ContainsFunc(list.StopChecks, func(check *pb.StopCheck) bool {
			return (check.Name == keeper.Name) != strings.Contains(strings.Join(check.Reasons, ";"), "artifacts and uploaded directories (1)")
		})
	})
	c.checkRefused("the removal of another node", errorOf(admin.Members().RemoveMember(c.Context(), &pb.RemoveMemberRequest{Member: emptied.Name})),
		reason.Refused, "do not have two copies of some artifacts and uploaded directories yet (1): "+leader.Name+" still has")
	keeper.Stop()
	c.checkRefused("removal",
		errorOf(admin.Members().RemoveMember(c.Context(), &pb.RemoveMemberRequest{Member: keeper.Name})),
		reason.Refused, "loses these files")
	c.Wait("a reader to be told who is away", func() bool {
		_, err := c.getPiece(c.ci, leader, b.ref(0, nil))
		return client.Reason(err) == reason.Busy && strings.Contains(err.Error(), "do not answer: "+keeper.Name)
	})
	c.awaitReady(emptied)
	c.awaitWarning(c.Client(c.Admin, emptied), "start "+keeper.Name)
	repair()
	keeper.Start()
	c.awaitStored(b, emptied)
}

func TestFilesAreSweptExceptAfterARestore(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := startFileCluster(t, Options{Nodes: 1, SweepEvery: 20 * time.Millisecond, Change: func(c *scheduler.Config) { c.FilesBudget = 1 << 20 }})
	n, empty := c.Nodes[0], c.saveSnapshot()
	cache := c.upload(c.worker, n, newTestBundle(c.startAttempt(c.ci)), cacheKind)
	c.finishAttempt(cache.proof)
	dir := filepath.Dir(c.piecePath(n, cache, 0))
	foreign := filepath.Join(dir, "notes.txt")
	c.must(os.WriteFile(foreign, []byte("mine"), 0o600))
	kept := []*testBundle{c.makeArtifacts(n), c.makeArtifacts(n), c.makeArtifacts(n)} // the last one evicts the cache
	c.awaitDeleted(c.piecePath(n, cache, 0))
	c.checkRefused("beyond the budget", errorOf(c.beginUpload(c.ci, newTestBundle(nil), sourceKind)), reason.Full, "--files-budget")

	full := c.saveSnapshot()
	c.restoreSnapshot(empty)
	for range 3 { // each sweep removes an old temporary file
		left := filepath.Join(dir, "incoming-1")
		c.must(os.WriteFile(left, nil, 0o600))
		c.must(os.Chtimes(left, time.Time{}, time.Now().Add(-time.Hour)))
		c.awaitDeleted(left)
	}
	later := c.makeArtifacts(n) // undoing the restore would not need these artifacts
	request := &pb.DeleteArtifactsRequest{Job: later.proof.Job}
	c.checkRefused("deleting another client's artifacts",
		errorOf(c.filesOf(c.NewClient("rival")).DeleteArtifacts(c.Context(), request)), reason.Denied, "another client")
	c.must(errorOf(c.filesOf(c.ci).DeleteArtifacts(c.Context(), request)))
	c.awaitDeleted(c.piecePath(n, later, 0))
	c.restoreSnapshot(full)
	for _, b := range kept {
		c.checkReadable(c.Admin, n, b, nil)
	}
	c.awaitContent(foreign, []byte("mine"))

	other := &fileCluster{Cluster: Start(t, Options{Nodes: 1})}
	c.must(os.CopyFS(filepath.Join(other.Nodes[0].DataDir(), scheduler.FilesDir), os.DirFS(filepath.Dir(dir))))
	other.restoreSnapshot(full)
	other.awaitStored(kept[0], other.Nodes...)
	other.checkReadable(other.Admin, other.Nodes[0], kept[0], nil)
}
