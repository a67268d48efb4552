//go:build linux && !quick

package client_test

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/s3/s3test"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/scheduler/clustertest"
	"github.com/weirbuild/weir/workerd"
)

// artifactMaker has a worker whose jobs wait while the test uploads their artifacts in its name.
type artifactMaker struct {
	*clustertest.Cluster
	worker   capability.Capability
	ci       capability.Capability
	builds   *clustertest.Builds
	stateDir string
}

func startArtifactMaker(t *testing.T, o clustertest.Options) *artifactMaker {
	m := &artifactMaker{Cluster: clustertest.Start(t, o), builds: clustertest.NewBuilds()}
	m.worker, m.ci = m.NewPool("linux", &pb.PoolConfig{}), m.NewClient("ci")
	m.StartWorker(m.worker, "linux", "w1", 1, m.builds, func(c *workerd.Config) { m.stateDir = c.StateDir })
	return m
}

// makeArtifacts runs a job whose artifact is a random file. It returns a function that downloads and compares it.
func (m *artifactMaker) makeArtifacts(t *testing.T, asWorker *client.Client) (checkDownload func(*client.Client)) {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	testenv.Must(t, err)
	defer root.Close()
	writeRandomFile(t, filepath.Join(root.Name(), "file"), 1<<20)
	want, err := root.ReadFile("file")
	testenv.Must(t, err)
	selection, err := bundle.All(root, bundle.Limits{})
	testenv.Must(t, err)
	scratch, err := os.CreateTemp(t.TempDir(), "")
	testenv.Must(t, err)
	defer scratch.Close()
	packed, err := bundle.Pack(t.Context(), root, selection, scratch, bundle.PackOptions{})
	testenv.Must(t, err)
	key, err := mtls.ReadSecret(filepath.Join(m.stateDir, "instance-key"))
	testenv.Must(t, err)

	ci, gate := m.Client(m.ci), rand.Text()
	reply, err := ci.Submit(t.Context(), &pb.SubmitRequest{Pool: "linux", Spec: clustertest.Job("hold", gate)})
	testenv.Must(t, err)
	testenv.Must(t, ci.Watch(t.Context(), &pb.WatchRequest{Id: reply.Job}, func(e *pb.JobEvent) error {
		if e.Job.State != pb.JobState_JOB_STATE_RUNNING || packed == nil {
			return nil
		}
		defer m.builds.Release(gate)
		proof := &pb.LeaseProof{Job: reply.Job, Lease: e.Job.Attempts[len(e.Job.Attempts)-1].Lease, Pool: "linux", Worker: "w1", InstanceKey: key}
		_, err := asWorker.UploadBundle(t.Context(), &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_ARTIFACTS, Proof: proof}, packed, nil)
		packed = nil
		return err
	}))
	return func(weir *client.Client) {
		t.Helper()
		dir := filepath.Join(t.TempDir(), "new")
		_, err := weir.DownloadArtifacts(t.Context(), reply.Job, dir)
		testenv.Must(t, err)
		if got, err := os.ReadFile(filepath.Join(dir, "file")); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the file differs: %v", err)
		}
	}
}

func TestDownloadOutlivesEachNode(t *testing.T) {
	testenv.Slow(t, "waits for elections")
	m := startArtifactMaker(t, clustertest.Options{})
	checkDownload, weir := m.makeArtifacts(t, m.Client(m.worker)), m.Client(m.ci)
	m.Wait("every node to have the pieces", func() bool {
		return !slices.ContainsFunc(m.Nodes, func(n *clustertest.Node) bool {
			pieces, _ := filepath.Glob(filepath.Join(n.DataDir(), scheduler.FilesDir, "*", "*.[01]"))
			return len(pieces) < 2
		})
	})
	for _, n := range m.Nodes {
		n.Crash()
		checkDownload(weir)
		n.Start()
	}
}

func TestPiecesGoToTheBucketOrThroughANode(t *testing.T) {
	endpoint, dir := s3test.Start(t)
	s3test.UseKeys(t, "weir", "right")
	testenv.Must(t, os.Mkdir(filepath.Join(dir, "files"), 0o700))
	certificate, err := os.ReadFile(os.Getenv("SSL_CERT_FILE"))
	testenv.Must(t, err)
	m := startArtifactMaker(t, clustertest.Options{Nodes: 1, Change: func(c *scheduler.Config) {
		c.FilesBucket, c.S3.Endpoint = "s3://files/ci", endpoint
	}})
	for _, trusts := range []bool{true, false} {
		var notices, requests, stored atomic.Int32
		connect := func(with capability.Capability) *client.Client {
			weir, err := client.New(with, client.Options{RetryFor: clustertest.Timeout, Notice: func(line string) {
				if strings.Contains(line, "go through the nodes") && !strings.Contains(line, "X-Amz") {
					notices.Add(1)
				}
			}, PieceStored: func() { stored.Add(1) }})
			testenv.Must(t, err)
			t.Cleanup(func() { weir.Close() })
			transport := client.BucketTransport(weir)
			transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
			if trusts {
				transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(certificate)
			}
			transport.Proxy = func(*http.Request) (*url.URL, error) { requests.Add(1); return nil, nil }
			return weir
		}
		m.makeArtifacts(t, connect(m.worker))(connect(m.ci))
		if stored.Load() != 2 { // the file and the index
			t.Errorf("trusts %v: %d pieces were reported as stored", trusts, stored.Load())
		}
		if (trusts && (requests.Load() < 4 || notices.Load() != 0)) || (!trusts && notices.Load() != 2) {
			t.Errorf("bucket trusted: %v; %d direct requests, %d notices of a relay", trusts, requests.Load(), notices.Load())
		}
	}
}

func TestDamagedObjectIsReadThroughANode(t *testing.T) {
	bucket := new(s3test.Fake)
	endpoint := bucket.Start(t)
	m := startArtifactMaker(t, clustertest.Options{Nodes: 1, Change: func(c *scheduler.Config) { c.FilesBucket, c.S3.Endpoint = "s3://files/ci", endpoint }})
	weir := m.Client(m.ci)
	client.BucketTransport(weir).TLSClientConfig = &tls.Config{InsecureSkipVerify: true}
	m.makeArtifacts(t, m.Client(m.worker))
	reader, record, err := weir.OpenBundle(t.Context(), &pb.FindBundleRequest{By: &pb.FindBundleRequest_ArtifactsOf{ArtifactsOf: 1}})
	testenv.Must(t, err)
	for _, key := range bucket.Keys() {
		if strings.HasSuffix(key, "/1") {
			bucket.SetObject(key, make([]byte, record.Manifest.Pieces[1].StoredBytes))
		}
	}
	if _, err := reader.Entries(t.Context()); err == nil || !strings.Contains(err.Error(), "its object in the bucket is damaged") {
		t.Errorf("no node has seen the damage: %v", err)
	}
}
