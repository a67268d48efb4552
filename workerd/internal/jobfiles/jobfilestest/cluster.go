package jobfilestest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/cachename"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Cluster keeps bundles in memory. Its zero value is ready for use.
type Cluster struct {
	CacheLimit int64 // the cache limit for workers that are created from now on

	mu      sync.Mutex
	bundles []*stored
	scopes  []string // the cache scope of each lease; lease n is at index n-1
	faults  []error
}

type stored struct {
	*pb.Bundle
	pieces [][]byte
}

func (s *stored) newReader() (*bundle.Reader, error) {
	pieces := slices.Clone(s.pieces)
	return bundle.NewReader(s.Manifest, func(_ context.Context, i int) ([]byte, error) { return bytes.Clone(pieces[i]), nil })
}

// NewRefusal returns an error as a node would.
func NewRefusal(code codes.Code, why, message string) error {
	refusal, _ := status.New(code, message).WithDetails(&errdetails.ErrorInfo{Reason: why, Domain: reason.Domain}) // fails only for codes.OK
	return refusal.Err()
}

// FailNext makes the next calls return these errors.
func (c *Cluster) FailNext(errs ...error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults = errs
}

func (c *Cluster) nextFault() (err error) {
	if len(c.faults) > 0 {
		err = c.faults[0]
		c.faults = c.faults[1:]
	}
	return err
}

// DamageAll spoils the first piece of every bundle.
func (c *Cluster) DamageAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.bundles {
		b.pieces[0] = make([]byte, len(b.pieces[0]))
	}
}

// CountCaches returns how often a cache was saved.
func (c *Cluster) CountCaches() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(c.bundles), func(b *stored) bool { return b.CacheName == "" }))
}

// UploadBundle implements transfer.Cluster.
func (c *Cluster) UploadBundle(
	ctx context.Context,
	req *pb.BeginUploadRequest,
	packed *bundle.Packed,
	_ func(int64, int64),
) (*pb.Bundle, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := errors.Join(context.Cause(ctx), c.nextFault()); err != nil {
		return nil, err
	}
	b := &stored{Bundle: &pb.Bundle{
		Id:        strconv.Itoa(len(c.bundles)),
		Kind:      req.Kind,
		Manifest:  packed.Manifest,
		Job:       req.Proof.GetJob(),
		Lease:     req.Proof.GetLease(),
		CacheName: req.CacheName,
		CreatedMs: time.Now().UnixMilli(),
	}}
	if req.Proof != nil {
		b.CacheScope = c.scopes[req.Proof.Lease-1]
	}
	for i := range packed.Manifest.Pieces {
		piece, err := packed.ReadPiece(ctx, i)
		if err != nil {
			return nil, err
		}
		b.pieces = append(b.pieces, piece)
	}
	c.bundles = append(c.bundles, b)
	return b.Bundle, nil
}

// OpenBundle implements transfer.Cluster.
func (c *Cluster) OpenBundle(_ context.Context, req *pb.FindBundleRequest) (*bundle.Reader, *pb.Bundle, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.nextFault(); err != nil {
		return nil, nil, err
	}
	for _, b := range slices.Backward(c.bundles) {
		isWantedCache := b.CacheName != "" && b.CacheName == req.GetCacheName() && b.CacheScope == req.CacheScope
		if b.Id == req.GetId() || isWantedCache {
			reader, err := b.newReader()
			return reader, b.Bundle, err
		}
	}
	return nil, nil, NewRefusal(codes.NotFound, reason.NotFound, "no such bundle")
}

// OpenPieces implements transfer.Cluster. No test uploads donors to this cluster.
func (*Cluster) OpenPieces(context.Context, *pb.FindBundleRequest) (bundle.FetchFunc, *pb.Bundle, error) {
	return nil, nil, NewRefusal(codes.NotFound, reason.NotFound, "no such donor")
}

// Close implements transfer.Cluster.
func (*Cluster) Close() error { return nil }

// Upload stores a source with these files and contents, and returns what JobSpec.upload should be.
func (c *Cluster) Upload(t testing.TB, files map[string]string) string {
	t.Helper()
	return c.storeFiles(t, &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_SOURCE}, files)
}

// SaveCache stores a cache as release 0.3.0 would have for a lease: with nothing but its files.
func (c *Cluster) SaveCache(t testing.TB, name string, lease uint64, files map[string]string) {
	t.Helper()
	c.storeFiles(t, &pb.BeginUploadRequest{
		Kind:      pb.BundleKind_BUNDLE_CACHE,
		CacheName: name,
		Proof:     &pb.LeaseProof{Job: lease, Lease: lease},
	}, files)
}

func (c *Cluster) storeFiles(t testing.TB, req *pb.BeginUploadRequest, files map[string]string) string {
	t.Helper()
	root, err := os.OpenRoot(t.TempDir())
	check(t, err)
	defer root.Close()
	for name, content := range files {
		check(t, errors.Join(root.MkdirAll(filepath.Dir(name), 0o755), root.WriteFile(name, []byte(content), 0o644)))
	}
	all, err := bundle.All(root, bundle.Limits{})
	check(t, err)
	file, err := os.CreateTemp(t.TempDir(), "")
	check(t, err)
	defer file.Close()
	packed, err := bundle.Pack(t.Context(), root, all, file, bundle.PackOptions{NoTimes: req.CacheName == ""})
	check(t, err)
	record, err := c.UploadBundle(t.Context(), req, packed, nil)
	check(t, err)
	return record.Id
}

// ForgetCaches removes the saved caches that match name, as "weir cache clear" does.
func (c *Cluster) ForgetCaches(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.bundles {
		if b.CacheName != "" && cachename.Matches(b.CacheName, name) {
			b.CacheName = ""
		}
	}
}

// ForgetScope removes the saved caches of a scope.
func (c *Cluster) ForgetScope(scope string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, b := range c.bundles {
		if b.CacheScope == scope {
			b.CacheName = ""
		}
	}
}

func (c *Cluster) findArtifacts(job uint64) *stored {
	for _, b := range c.bundles {
		if b.Kind == pb.BundleKind_BUNDLE_ARTIFACTS && b.Job == job {
			return b
		}
	}
	return nil
}

func (c *Cluster) describeArtifacts(t testing.TB, job uint64) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.findArtifacts(job)
	if b == nil {
		return ""
	}
	reader, err := b.newReader()
	check(t, err)
	entries, err := reader.Entries(t.Context())
	check(t, err)
	var words []string
	for _, e := range entries {
		switch e.Type {
		case bundle.Dir:
		case bundle.Symlink:
			words = append(words, e.Name+"->"+e.Link)
		default:
			file, _, err := reader.OpenFile(t.Context(), e.Name)
			check(t, err)
			content, err := io.ReadAll(file)
			check(t, errors.Join(err, file.Close()))
			words = append(words, fmt.Sprintf("%s=%s", e.Name, bytes.TrimSpace(content)))
		}
	}
	return strings.Join(words, " ")
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
