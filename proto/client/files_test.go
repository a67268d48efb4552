//go:build linux && !quick

package client_test

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

func writeRandomFile(t *testing.T, name string, size int) {
	t.Helper()
	data := make([]byte, size)
	rand.Read(data)
	testenv.Must(t, os.WriteFile(name, data, 0o644))
}

func TestUploadDirOutlivesEachNode(t *testing.T) {
	testenv.Slow(t, "waits for elections")
	cache, dir := t.TempDir(), t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)
	c := clustertest.Start(t, clustertest.Options{})
	c.NewPool("linux", &pb.PoolConfig{})
	weir := c.Client(c.NewClient("ci", "linux")).RetryFor(clustertest.Timeout)
	for _, n := range c.Nodes {
		writeRandomFile(t, filepath.Join(dir, "file"), bundle.MaxPieceBytes+1<<20)
		req := &pb.SubmitRequest{Pool: "linux", Spec: clustertest.Job("ok", "0")}
		req.Spec.Caches = []string{"~/.cache"}
		crash, last := sync.OnceFunc(n.Crash), int64(0)
		err := weir.UploadDir(t.Context(), req, dir, client.UploadOptions{Sending: func(bytes, total int64) {
			last = total - bytes
			if bytes > 4<<20 {
				crash()
			}
		}})
		if err != nil || last != 0 {
			t.Fatalf("without %s: %v, with %d bytes left", n.Name, err, last)
		}
		if _, err := weir.Submit(t.Context(), req); err != nil || req.Spec.CacheHint == "" {
			t.Errorf("submit with hint %q: %v", req.Spec.CacheHint, err)
		}
		again := &pb.SubmitRequest{Pool: "linux", Spec: &pb.JobSpec{}}
		err = weir.UploadDir(t.Context(), again, dir, client.UploadOptions{Sending: func(int64, int64) { t.Error("the same files are sent again") }})
		if err != nil || again.Spec.Upload != req.Spec.Upload {
			t.Errorf("the same files have the digests %s and %s: %v", req.Spec.Upload, again.Spec.Upload, err)
		}
		n.Start()
	}
	if left, err := os.ReadDir(filepath.Join(cache, "weir")); err != nil || len(left) > 0 {
		t.Errorf("scratch files: %v, %v", left, err)
	}
}

func TestUploadDirNamesThePoolsLimit(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := t.TempDir()
	writeRandomFile(t, filepath.Join(dir, "a"), 2<<20)
	writeRandomFile(t, filepath.Join(dir, "b"), 1)
	c := clustertest.Start(t, clustertest.Options{Nodes: 1})
	c.NewPool("small", &pb.PoolConfig{MaxUploadBytes: 1 << 20})
	c.NewPool("few", &pb.PoolConfig{MaxUploadFiles: 1})
	weir := c.Client(c.NewClient("ci"))
	for pool, flag := range map[string]string{"small": "--max-upload", "few": "--max-upload-files"} {
		err := weir.UploadDir(t.Context(), &pb.SubmitRequest{Pool: pool, Spec: &pb.JobSpec{}}, dir,
			client.UploadOptions{Packing: func(int64, int64) { t.Error("files were read") }})
		if client.Reason(err) != reason.Full || !strings.HasSuffix(client.Message(err), flag) {
			t.Errorf("pool %s: %v", pool, err)
		}
	}
}

// A restored snapshot lists uploads whose pieces are gone, and the nodes advise uploading them again.
func TestUploadDirSendsLostPiecesAgain(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := t.TempDir()
	writeRandomFile(t, filepath.Join(dir, "file"), 100)
	c := clustertest.Start(t, clustertest.Options{Nodes: 1})
	c.NewPool("linux", &pb.PoolConfig{})
	weir := c.Client(c.NewClient("ci", "linux")).RetryFor(clustertest.Timeout)
	for _, when := range []string{"first", "second"} {
		testenv.Must(t, weir.UploadDir(t.Context(), &pb.SubmitRequest{Pool: "linux", Spec: &pb.JobSpec{}}, dir, client.UploadOptions{}))
		pieces, err := filepath.Glob(filepath.Join(c.Nodes[0].DataDir(), "files", "*", "*.0"))
		if err != nil || len(pieces) != 1 {
			t.Fatalf("after the %s upload, the node has the first pieces %v: %v", when, pieces, err)
		}
		testenv.Must(t, os.Remove(pieces[0]))
	}
}
