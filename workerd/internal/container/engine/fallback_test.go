//go:build linux

package engine

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/store/copystore"
)

// movingTag is an engine, and a registry with one tag.
type movingTag struct {
	*testing.T
	engine        *Engine
	config        Config
	ref           string
	native, small v1.Image

	mu       sync.Mutex
	requests []string // the methods of the requests for manifests
	failing  string   // requests that contain this text are answered with status
	status   int      // 0: no answer
}

func newMovingTag(t *testing.T) *movingTag {
	testenv.NeedRoot(t)
	if platform.Native32Bit() == "" {
		t.Skip("this architecture has no 32-bit fallback")
	}
	m := &movingTag{T: t, native: fetchtest.ImageFor(t, platform.Native()), small: fetchtest.ImageFor(t, platform.Native32Bit())}
	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if strings.Contains(r.URL.Path, "/manifests/") {
			m.requests = append(m.requests, r.Method)
		}
		if m.failing != "" && strings.Contains(r.Method+" "+r.URL.Path, m.failing) {
			if m.status == 0 {
				<-r.Context().Done()
				return
			}
			w.WriteHeader(m.status)
			return
		}
		images.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	m.ref = strings.TrimPrefix(server.URL, "http://") + "/base:1"
	dir := t.TempDir()
	store, err := copystore.Open(filepath.Join(dir, "store"))
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, store.Close()) })
	m.config = Config{Dir: dir, Store: store, Fetcher: fetch.New(fetch.Config{Fallback: platform.Native32Bit()})}
	m.restartEngine()
	return m
}

func (m *movingTag) restartEngine() {
	var err error
	m.engine, err = Open(m.config)
	testenv.Must(m.T, err)
}

// forgetTagDigests makes the records look like those of 0.10.0.
func (m *movingTag) forgetTagDigests() {
	for id, x := range m.engine.index.entries {
		x.Image.TagDigest, x.Image.IsFallback = "", false
		testenv.Must(m.T, m.engine.index.rewriteResult(id))
	}
	m.restartEngine()
}

func (m *movingTag) pushManifest(manifest remote.Taggable) {
	ref, err := name.ParseReference(m.ref)
	testenv.Must(m.T, err)
	testenv.Must(m.T, remote.Push(ref, manifest))
}

// publishIndex returns the index's digest.
func (m *movingTag) publishIndex(images ...v1.Image) string {
	var index v1.ImageIndex = empty.Index
	for _, img := range images {
		config, err := img.ConfigFile()
		testenv.Must(m.T, err)
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: img, Descriptor: v1.Descriptor{Platform: config.Platform()}})
	}
	m.pushManifest(index)
	digest, err := index.Digest()
	testenv.Must(m.T, err)
	return digest.String()
}

func (m *movingTag) failRequests(containing string, status int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failing, m.status = containing, status
}

// checkJobGets runs a job, and returns the methods of its requests for manifests.
func (m *movingTag) checkJobGets(want v1.Image, options container.Options) []string {
	m.Helper()
	m.mu.Lock()
	m.requests = nil
	m.mu.Unlock()
	var out strings.Builder
	session := m.engine.Begin(&out)
	defer session.Close()
	got, err := session.UseImage(m.Context(), ImageRequest{Ref: m.ref, Options: options})
	if digest, _ := want.Digest(); err != nil || got.Digest != digest.String() || strings.Contains(out.String(), "trying again") {
		m.Fatalf("got an image for %q (%v), want %s at once; log:\n%s", got.Architecture, err, digest, &out)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.requests
}

func (m *movingTag) checkRequests(want v1.Image, methods ...string) {
	m.Helper()
	if got := m.checkJobGets(want, container.Options{}); !slices.Equal(got, methods) {
		m.Errorf("the job's requests are %v, want %v", got, methods)
	}
}

func TestFallbackFollowsItsTag(t *testing.T) {
	for _, isOld := range []bool{false, true} {
		m := newMovingTag(t)
		m.publishIndex(m.small)
		m.checkRequests(m.small, "GET", "GET")
		if isOld {
			m.forgetTagDigests()
			m.checkRequests(m.small, "HEAD", "GET", "GET")
		}
		m.checkRequests(m.small, "HEAD")
		m.publishIndex(m.small, fetchtest.ImageFor(t, "linux/s390x"))
		m.checkRequests(m.small, "HEAD", "GET", "GET")
		m.restartEngine()
		m.checkRequests(m.small, "HEAD")
		m.publishIndex(m.small, m.native)
		m.checkJobGets(m.native, container.Options{})
		m.checkRequests(m.native)
	}
}

func TestFallbackStaysAfterAnyError(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.small)
	m.checkJobGets(m.small, container.Options{})
	m.publishIndex(m.small, m.native)
	manifest, err := m.native.Manifest()
	testenv.Must(t, err)
	for _, request := range []string{"/manifests/", "GET /v2/base/manifests/", manifest.Layers[0].Digest.Hex} {
		for _, status := range []int{http.StatusForbidden, http.StatusNotFound, http.StatusTooManyRequests, http.StatusBadGateway} {
			m.failRequests(request, status)
			m.checkJobGets(m.small, container.Options{})
		}
	}
	m.failRequests("", 0)
	m.checkJobGets(m.native, container.Options{})
}

func TestFallbackStaysIfTheRegistryHangs(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.small)
	m.checkJobGets(m.small, container.Options{})
	m.engine.tagCheckTimeout = 5 * time.Second
	m.failRequests("HEAD ", 0)
	m.checkRequests(m.small, "HEAD")
}

func TestFallbackDisplacesNoNativeImage(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.native)
	m.checkJobGets(m.native, container.Options{})
	m.publishIndex(m.small)
	for range 2 {
		m.checkJobGets(m.small, container.Options{Pull: true})
		m.restartEngine()
		m.checkRequests(m.native)
	}
}

func TestFallbackGivesWayToTheNativePlatform(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.small)
	m.checkJobGets(m.small, container.Options{})
	m.publishIndex(m.small, m.native)
	m.checkJobGets(m.native, container.Options{Platform: platform.Native()})
	m.checkRequests(m.native)
}

func TestOnlyAFallbackAsksForItsTag(t *testing.T) {
	m := newMovingTag(t)
	m.pushManifest(m.small) // without an index, there is no choice
	m.checkRequests(m.small, "GET")
	m.checkRequests(m.small)
	m.forgetTagDigests()
	m.checkRequests(m.small, "HEAD")
	m.checkRequests(m.small)

	digest := m.publishIndex(m.small)
	chosen := container.Options{Platform: platform.Native32Bit()}
	m.checkJobGets(m.small, chosen)
	m.forgetTagDigests()
	if got := m.checkJobGets(m.small, chosen); len(got) > 0 {
		t.Errorf("a job with --platform has sent %v", got)
	}

	m.ref += "@" + digest
	m.checkJobGets(m.small, container.Options{})
	m.checkRequests(m.small)
}
