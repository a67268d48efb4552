//go:build linux

package clustertest

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/scheduler/backup"
)

// testBundle has random pieces: nodes never look inside them.
type testBundle struct {
	id       string
	pieces   [][]byte
	manifest *pb.Manifest
	proof    *pb.LeaseProof // the lease proof of the worker that sends the bundle

	cacheName, cacheScope string
}

func newTestBundle(proof *pb.LeaseProof) *testBundle {
	b := &testBundle{proof: proof, manifest: &pb.Manifest{IndexPieces: 1, Files: 1, Bytes: 300_000}}
	for _, size := range []int{302_000, 100} {
		data := make([]byte, size)
		rand.Read(data)
		sum := sha256.Sum256(data)
		b.pieces = append(b.pieces, data)
		b.manifest.Pieces = append(b.manifest.Pieces, &pb.Piece{Sha256: sum[:], StoredBytes: int64(size), PlainBytes: int64(size)})
	}
	return b
}

func (b *testBundle) ref(piece uint32, proof *pb.LeaseProof) *pb.PieceRef {
	return &pb.PieceRef{Bundle: b.id, Piece: piece, Proof: proof}
}

// fileCluster is a cluster with the pool p, its worker w1 and the client ci.
type fileCluster struct {
	*Cluster
	worker, ci capability.Capability
	builds     *Builds
}

func startFileCluster(t testing.TB, o Options) *fileCluster {
	c := &fileCluster{Cluster: Start(t, o), builds: NewBuilds()}
	c.worker, c.ci = c.NewPool("p", nil), c.NewClient("ci")
	c.StartWorker(c.worker, "p", "w1", 4, c.builds)
	return c
}

// startAttempt starts a job that runs until finishAttempt, and returns its worker's proof.
func (c *fileCluster) startAttempt(with capability.Capability) *pb.LeaseProof {
	c.t.Helper()
	name := rand.Text()
	reply, err := c.Client(with).Jobs().Submit(c.Context(), submit("p", name, "hold", name))
	c.must(err)
	c.Wait("the job to start", func() bool { return jobAt(c.Cluster, reply.Job).Lease != 0 })
	key, err := mtls.ReadSecret(filepath.Join(c.dir, "worker-w1", "instance-key"))
	c.must(err)
	return &pb.LeaseProof{Job: reply.Job, Lease: uint64(jobAt(c.Cluster, reply.Job).Lease), Pool: "p", Worker: "w1", InstanceKey: key}
}

func (c *fileCluster) finishAttempt(proof *pb.LeaseProof) {
	c.t.Helper()
	admin := c.Client(c.Admin)
	job, err := admin.Jobs().GetJob(c.Context(), &pb.GetJobRequest{Id: proof.Job})
	c.must(err)
	c.builds.Release(job.Spec.GetCommand().Argv[1])
	_, err = watchUntilFinished(c.Context(), admin, proof.Job)
	c.must(err)
}

// filesOf returns the file service of the given nodes, or of any.
func (c *fileCluster) filesOf(with capability.Capability, nodes ...*Node) pb.FileServiceClient {
	return pb.NewFileServiceClient(c.Client(with, nodes...))
}

func (c *fileCluster) beginUpload(with capability.Capability, b *testBundle, kind pb.BundleKind) (missing []uint32, err error) {
	req := &pb.BeginUploadRequest{Kind: kind, Manifest: b.manifest, Proof: b.proof, Pool: "p"}
	if kind == pb.BundleKind_BUNDLE_CACHE {
		req.CacheName = "linux/amd64 /cache"
	}
	reply, err := c.filesOf(with).BeginUpload(c.Context(), req)
	if err == nil {
		b.id = reply.Bundle.Id
	}
	return reply.GetMissing(), err
}

func (c *fileCluster) commitUpload(with capability.Capability, b *testBundle) (missing []uint32, err error) {
	reply, err := c.filesOf(with).CommitUpload(c.Context(), &pb.CommitUploadRequest{Bundle: b.id, Proof: b.proof})
	return reply.GetMissing(), err
}

// putPiece uploads a piece to a node, without retrying.
func (c *fileCluster) putPiece(with capability.Capability, n *Node, ref *pb.PieceRef, data []byte) error {
	stream, err := pb.NewFileServiceClient(rawConn(c.t.(*testing.T), c.Cluster, with, n)).PutPiece(withBearerToken(c.Context(), with))
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(data, 100_000) {
		if stream.Send(&pb.PutPieceRequest{Ref: ref, Data: chunk}) != nil {
			break
		}
		ref = nil
	}
	_, err = stream.CloseAndRecv()
	return err
}

// getPiece downloads a piece from a node, without retrying.
func (c *fileCluster) getPiece(with capability.Capability, n *Node, ref *pb.PieceRef) (data []byte, err error) {
	stream, err := pb.NewFileServiceClient(rawConn(c.t.(*testing.T), c.Cluster, with, n)).GetPiece(
		withBearerToken(c.Context(), with), &pb.GetPieceRequest{Ref: ref})
	for err == nil {
		var chunk *pb.PieceData
		chunk, err = stream.Recv()
		data = append(data, chunk.GetData()...)
	}
	if err == io.EOF {
		return data, nil
	}
	return nil, err
}

// whileBusy repeats a call while it fails with an error that a client would retry.
func (c *fileCluster) whileBusy(call func() error) (err error) {
	c.t.Helper()
	c.Wait("an answer", func() bool {
		err = call()
		why := client.Reason(err)
		return why != reason.Busy && why != reason.Empty && why != reason.NoLeader
	})
	return err
}

// upload stores a bundle through one node.
func (c *fileCluster) upload(with capability.Capability, n *Node, b *testBundle, kind pb.BundleKind) *testBundle {
	c.t.Helper()
	missing, err := c.beginUpload(with, b, kind)
	c.must(err)
	c.Wait("the upload to be committed", func() bool {
		for _, i := range missing {
			c.must(c.whileBusy(func() error { return c.putPiece(with, n, b.ref(i, b.proof), b.pieces[i]) }))
		}
		missing, err = c.commitUpload(with, b)
		c.must(err)
		return len(missing) == 0
	})
	return b
}

// makeArtifacts runs a job of the client ci, and uploads its artifacts through node n.
func (c *fileCluster) makeArtifacts(n *Node) *testBundle {
	c.t.Helper()
	b := c.upload(c.worker, n, newTestBundle(c.startAttempt(c.ci)), pb.BundleKind_BUNDLE_ARTIFACTS)
	c.finishAttempt(b.proof)
	return b
}

func (c *fileCluster) checkReadable(with capability.Capability, n *Node, b *testBundle, proof *pb.LeaseProof) {
	c.t.Helper()
	for i, want := range b.pieces {
		var got []byte
		err := c.whileBusy(func() (err error) { got, err = c.getPiece(with, n, b.ref(uint32(i), proof)); return err })
		if err != nil || !bytes.Equal(got, want) {
			c.t.Fatalf("piece %d from %s: %d bytes, %v", i, n.Name, len(got), err)
		}
	}
}

func (c *fileCluster) checkRefused(what string, err error, why, text string) {
	c.t.Helper()
	if client.Reason(err) != why || !strings.Contains(err.Error(), text) {
		c.t.Errorf("%s: %v (%s), want %s with %q", what, err, client.Reason(err), why, text)
	}
}

func (c *fileCluster) clusterName() string {
	return c.Leader().Server.Store().Node().ClusterID().Origin()
}

func (c *fileCluster) piecePath(n *Node, b *testBundle, piece int) string {
	return filepath.Join(n.DataDir(), scheduler.FilesDir, c.clusterName(), fmt.Sprintf("%s.%d", b.id, piece))
}

func (c *fileCluster) awaitStored(b *testBundle, nodes ...*Node) {
	c.t.Helper()
	for _, n := range nodes {
		for i, want := range b.pieces {
			c.awaitContent(c.piecePath(n, b, i), want)
		}
	}
}

func (c *fileCluster) awaitContent(path string, want []byte) {
	c.t.Helper()
	c.Wait("the content of "+path, func() bool { got, _ := os.ReadFile(path); return bytes.Equal(got, want) })
}

func (c *fileCluster) awaitDeleted(path string) {
	c.t.Helper()
	c.Wait(path+" to be deleted", func() bool { _, err := os.Stat(path); return os.IsNotExist(err) })
}

// breakFiles puts a file in the place of a node's directory for files, which must not exist yet.
func (c *fileCluster) breakFiles(n *Node) (repair func()) {
	path := filepath.Join(n.DataDir(), scheduler.FilesDir)
	c.must(os.WriteFile(path, nil, 0o600))
	return func() { c.must(os.Remove(path)) }
}

func (c *fileCluster) saveSnapshot() []byte {
	c.t.Helper()
	stream, err := c.Client(c.Admin).Backups().Save(c.Context(), &pb.SaveSnapshotRequest{})
	c.must(err)
	data, err := io.ReadAll(backup.Receive(stream))
	c.must(err)
	return data
}

func (c *fileCluster) restoreSnapshot(data []byte) {
	c.t.Helper()
	stream, err := c.Client(c.Admin).Backups().Restore(c.Context())
	c.must(err)
	c.must(stream.Send(&pb.RestoreSnapshotRequest{Data: data, OtherCluster: true}))
	_, err = stream.CloseAndRecv()
	c.must(err)
}
