//go:build linux

package clustertest

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler"
)

// sendSigned gets a signed bucket request from the cluster, and sends it with body. Without a body
// it downloads. Like the client, it retries after a conflict: the test's S3 server removes empty
// directories whenever the leader deletes its probe object.
func (c *fileCluster) sendSigned(with capability.Capability, ref *pb.PieceRef, body []byte) (status int, answer []byte) {
	c.t.Helper()
	for range 5 {
		status, answer = c.sendSignedOnce(with, ref, body)
		if status != http.StatusConflict {
			break
		}
	}
	return status, answer
}

func (c *fileCluster) sendSignedOnce(with capability.Capability, ref *pb.PieceRef, body []byte) (status int, answer []byte) {
	c.t.Helper()
	signed, err := c.filesOf(with).SignPiece(c.Context(), &pb.SignPieceRequest{Ref: ref, Put: body != nil})
	c.must(err)
	method := http.MethodGet
	if body != nil {
		method = http.MethodPut
	}
	req, err := http.NewRequestWithContext(c.Context(), method, signed.Url, bytes.NewReader(body))
	c.must(err)
	for _, h := range signed.Headers {
		req.Header.Set(h.Name, h.Value)
	}
	transport, err := minio.DefaultTransport(true) // it reads SSL_CERT_FILE each time
	c.must(err)
	defer transport.CloseIdleConnections()
	reply, err := transport.RoundTrip(req)
	c.must(err)
	defer reply.Body.Close()
	answer, err = io.ReadAll(reply.Body)
	c.must(err)
	return reply.StatusCode, answer
}

func TestFilesInABucket(t *testing.T) {
	endpoint, dir := s3test.StartWithPolicy(t, "builds", "../../docs/operate/files.md")
	buckets := map[string]string{}
	options := Options{SweepEvery: 50 * time.Millisecond, Change: func(c *scheduler.Config) {
		if buckets[c.Name] != "" {
			c.FilesBucket, c.S3.Endpoint = buckets[c.Name], endpoint
		}
	}}
	c := startFileCluster(t, options)
	objectPath := func(c *fileCluster, b *testBundle, piece int) string {
		return filepath.Join(dir, "builds", "weir", c.clusterName(), b.id, strconv.Itoa(piece))
	}
	switchBucket := func(n *Node, bucket string) {
		n.Stop()
		buckets[n.Name] = bucket
		n.Start()
		c.awaitReady(n)
	}
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	onNodes := c.makeArtifacts(n1)
	switchBucket(n1, "s3://builds/weir")
	switchBucket(n2, "s3://builds/weir/elsewhere")
	c.Transfer(c.Client(c.Admin), n1)

	// The nodes' ids tell buckets apart, although these have no file yet.
	awaitBucketID := func(n *Node) (id string) {
		cl := c.Client(c.Admin, n)
		testenv.WaitUntil(t, "the id of "+n.Name+"'s bucket", func() bool {
			id = cl.Survey(c.Context())[0].Status.GetStorage().GetBucketId()
			return id != ""
		})
		return id
	}
	if awaitBucketID(n1) == awaitBucketID(n2) {
		t.Error("different buckets have the same id")
	}

	source := newTestBundle(nil)
	_, err := c.beginUpload(c.ci, source, sourceKind)
	c.must(err)
	c.checkRefused("a node without a bucket", c.putPiece(c.ci, n3, source.ref(1, nil), source.pieces[1]), reason.StoreBroken, "n3 has no --files-bucket")
	c.must(c.putPiece(c.ci, n2, source.ref(1, nil), source.pieces[1]))
	c.checkRefused("different buckets", errorOf(c.commitUpload(c.ci, source)), reason.Refused, "n1 and n2 use different buckets")
	switchBucket(n2, "s3://builds/weir")
	switchBucket(n3, "s3://builds/weir")
	c.checkReadable(c.ci, n2, onNodes, nil)
	if awaitBucketID(n1) != awaitBucketID(n2) {
		t.Error("one bucket has different ids")
	}

	for _, other := range [][]byte{make([]byte, 100), make([]byte, 101)} {
		if status, _ := c.sendSigned(c.ci, source.ref(1, nil), other); status/100 != 4 {
			t.Errorf("%d other bytes: status %d", len(other), status)
		}
	}
	for _, want := range []int{http.StatusOK, http.StatusPreconditionFailed} {
		if status, answer := c.sendSigned(c.ci, source.ref(1, nil), source.pieces[1]); status != want {
			t.Errorf("a signed upload: status %d, want %d: %s", status, want, answer)
		}
	}
	if missing, err := c.commitUpload(c.ci, source); err != nil || len(missing) != 1 || missing[0] != 0 {
		t.Errorf("with one of two objects, the commit misses %v: %v", missing, err)
	}

	b := c.makeArtifacts(n2)
	c.checkReadable(c.ci, n3, b, nil)
	if _, got := c.sendSigned(c.ci, b.ref(0, nil), nil); !bytes.Equal(got, b.pieces[0]) {
		t.Errorf("a signed download has %d other bytes", len(got))
	}
	if _, err := os.Stat(c.piecePath(n2, b, 0)); !os.IsNotExist(err) {
		t.Errorf("a node keeps a piece of the bucket: %v", err)
	}

	cache := c.upload(c.worker, n1, newTestBundle(c.startAttempt(c.ci)), cacheKind)
	c.awaitContent(objectPath(c, cache, 0), cache.pieces[0])
	foreign := filepath.Join(filepath.Dir(objectPath(c, cache, 0)), "notes")
	c.must(os.WriteFile(foreign, []byte("mine"), 0o600))
	_, err = c.filesOf(c.ci).ClearCaches(c.Context(), &pb.ClearCachesRequest{Pool: "p"})
	c.must(err)
	c.awaitDeleted(objectPath(c, cache, 0))
	c.awaitContent(foreign, []byte("mine"))

	snapshot := c.saveSnapshot() // before the restart, which may cause an election
	switchBucket(n3, "s3://builds/weir/elsewhere")
	c.awaitWarning(c.Client(c.Admin, n3), "another bucket than node n")

	options.Nodes = 1
	other := &fileCluster{Cluster: Start(t, options)}
	other.restoreSnapshot(snapshot)
	other.checkReadable(other.Admin, other.Nodes[0], b, nil)
	other.awaitContent(objectPath(other, b, 0), b.pieces[0])

	c.must(os.WriteFile(objectPath(c, b, 1), make([]byte, 100), 0o600))
	c.checkRefused("a damaged object", errorOf(c.getPiece(c.ci, n1, b.ref(1, nil))), reason.Expired, "damaged")
	// the damaged object must stay, since nobody could upload artifacts again
	c.awaitContent(objectPath(c, b, 1), make([]byte, 100))
	if strings.Contains(c.Log(), "X-Amz-") {
		t.Error("the nodes' log has a signed URL")
	}
}
