//go:build linux

package engine

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

func (m *movingTag) makeVersion(version string) v1.Image {
	return fetchtest.Image(m.T, nil, []fetchtest.Entry{fetchtest.File("version", version, 0o644)})
}

func (m *movingTag) digestOf(img v1.Image) string {
	digest, err := img.Digest()
	testenv.Must(m.T, err)
	return digest.String()
}

// takeRequests returns the methods of the requests for manifests since the last call.
func (m *movingTag) takeRequests() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	methods := strings.Join(m.requests, " ")
	m.requests = nil
	return methods
}

// prepareContainer returns the digest of a container's image, and its log.
func (m *movingTag) prepareContainer(r ImageRequest) (digest, log string, _ error) {
	var out strings.Builder
	r.Ref = m.ref
	c, err := m.engine.Prepare(m.Context(), r, &out)
	if err != nil {
		return "", out.String(), err
	}
	return c.Digest, out.String(), c.Close()
}

// checkContainer checks a container's image and its log, and returns the methods of its requests for manifests.
func (m *movingTag) checkContainer(r ImageRequest, want v1.Image, logged string) string {
	m.Helper()
	m.takeRequests()
	digest, log, err := m.prepareContainer(r)
	if err != nil || digest != m.digestOf(want) || !strings.Contains(log, logged) || strings.Count(log, " is sha256:") != 1 {
		m.Fatalf("got %s (%v), want %s in one line, and %q; log:\n%s", digest, err, m.digestOf(want), logged, log)
	}
	return m.takeRequests()
}

func (m *movingTag) checkMethods(got, want string) {
	m.Helper()
	if got != want {
		m.Errorf("the requests for manifests are %q, want %q", got, want)
	}
}

func (m *movingTag) makeLogin() *logins.Set {
	host, _, _ := strings.Cut(m.ref, "/")
	l, err := logins.Of(map[string][]byte{logins.Secret: fmt.Appendf(nil, `{"auths":{%q:{"username":"a","password":"hunter2"}}}`, host)})
	testenv.Must(m.T, err)
	return l
}

func TestContainerFollowsItsTag(t *testing.T) {
	for _, isPrivate := range []bool{false, true} {
		m := newMovingTag(t)
		var r ImageRequest
		if isPrivate {
			r.Logins = m.makeLogin()
		}
		one, two := m.makeVersion("1"), m.makeVersion("2")
		m.publishIndex(one)
		m.checkContainer(r, one, "saved as")
		m.checkMethods(m.checkContainer(r, one, "(resolved just now)\n---> using"), "HEAD")
		m.publishIndex(two)
		m.checkContainer(r, two, "saved as")
		m.publishIndex(two, m.small)
		m.checkMethods(m.checkContainer(r, two, "---> using"), "HEAD GET GET")
		m.restartEngine()
		m.checkMethods(m.checkContainer(r, two, "---> using"), "HEAD")
		m.pushManifest(one)
		m.checkContainer(r, one, "---> using")

		m.failRequests("/manifests/", http.StatusNotFound)
		_, _, err := m.prepareContainer(r)
		if _, isFailure := errors.AsType[*jobfault.Failure](err); !isFailure || !strings.Contains(err.Error(), m.digestOf(one)) {
			t.Errorf("private %v: a deleted tag gives %v", isPrivate, err)
		}
	}
}

func TestSpecFollowsOnlyAMoveThatAContainerHasSeen(t *testing.T) {
	m := newMovingTag(t)
	one, two := m.makeVersion("1"), m.makeVersion("2")
	m.publishIndex(one)
	m.checkJobGets(one, container.Options{})
	m.publishIndex(two)
	m.checkRequests(one)
	m.checkContainer(ImageRequest{}, two, "")
	m.checkRequests(two)
}

func TestStoredImageRunsIfItsTagCannotBeChecked(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.native)
	m.checkContainer(ImageRequest{}, m.native, "")
	m.publishIndex(m.makeVersion("2"))
	for status, methods := range map[int]string{
		http.StatusUnauthorized: "HEAD GET", http.StatusForbidden: "HEAD GET", http.StatusTooManyRequests: "HEAD", http.StatusBadGateway: "HEAD",
	} {
		m.failRequests("/manifests/", status)
		m.checkMethods(m.checkContainer(ImageRequest{}, m.native, "its tag could not be checked"), methods)
	}
	m.failRequests("/v2/", http.StatusNotFound) // a reverse proxy without its registry
	m.checkContainer(ImageRequest{}, m.native, "its tag could not be checked")
	m.engine.tagCheckTimeout = 100 * time.Millisecond
	m.failRequests("/manifests/", 0)
	m.checkContainer(ImageRequest{}, m.native, "its tag could not be checked: the registry has not answered")
}

func TestContainerFollowsItsTagAtARegistryWithoutHead(t *testing.T) {
	m := newMovingTag(t)
	for _, r := range []ImageRequest{{}, {Logins: m.makeLogin()}} {
		for _, status := range []int{http.StatusNotFound, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotImplemented} {
			img := m.makeVersion(fmt.Sprint(status))
			m.failRequests("", 0)
			m.publishIndex(img)
			m.failRequests("HEAD ", status)
			m.checkContainer(r, img, "saved as")
			m.checkContainer(r, img, "(resolved just now)\n---> using")
		}
	}
}

func TestMissingTagIsNoFailureWhileAMirrorIsUnavailable(t *testing.T) {
	m, mirror := newMovingTag(t), newMovingTag(t)
	host, _, _ := strings.Cut(m.ref, "/")
	mirrorHost, _, _ := strings.Cut(mirror.ref, "/")
	m.config.Fetcher = fetch.New(fetch.Config{Mirrors: []fetch.Mirror{{Registry: host, Host: mirrorHost, Plain: true}}})
	m.restartEngine()
	mirror.publishIndex(m.native)
	m.checkContainer(ImageRequest{}, m.native, "")
	mirror.failRequests("/v2/", http.StatusBadGateway)
	m.checkContainer(ImageRequest{}, m.native, "its tag could not be checked")

	two := m.makeVersion("2")
	m.publishIndex(two)
	mirror.failRequests("/manifests/", http.StatusNotFound)
	m.checkContainer(ImageRequest{}, two, "")
}

func TestStoredImageRunsIfTheNewIndexLacksItsPlatform(t *testing.T) {
	for _, wanted := range []platform.Name{"", platform.Native()} {
		m := newMovingTag(t)
		r := ImageRequest{Options: container.Options{Platform: wanted}}
		m.publishIndex(m.native)
		m.checkContainer(r, m.native, "")
		foreign := fetchtest.ImageFor(t, "linux/mips")
		for _, images := range [][]v1.Image{{foreign}, {foreign, m.small}} {
			why := m.publishIndex(images...) + ", which has no image for " + string(platform.Native())
			m.checkContainer(r, m.native, why)
			m.restartEngine()
			m.checkMethods(m.checkContainer(r, m.native, why), "HEAD")
		}
		if wanted != "" {
			m.pushManifest(foreign)
			m.checkContainer(r, m.native, "which has no image for")
		}
		two := m.makeVersion("2")
		m.publishIndex(foreign, m.small, two)
		m.checkContainer(r, two, "")
	}
}

func TestContainerTakesTheNativeImageInPlaceOfAFallback(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.small)
	m.checkContainer(ImageRequest{}, m.small, "")
	m.forgetTagDigests()
	m.checkContainer(ImageRequest{}, m.small, "")
	m.checkMethods(m.checkContainer(ImageRequest{}, m.small, ""), "HEAD")
	m.publishIndex(m.small, m.native)
	m.checkContainer(ImageRequest{}, m.native, "")
}

// startWaitingContainer returns once a container waits for the registry. The channel gets its digest, or its error.
func (m *movingTag) startWaitingContainer() <-chan string {
	waits, result := make(chan struct{}), make(chan string, 1)
	report := sync.OnceFunc(func() { close(waits) })
	ctx := outage.WithWatch(m.Context(), &outage.Watch{OnWait: func(string, bool) { report() }, OnMovable: func() {}})
	go func() {
		c, err := m.engine.Prepare(ctx, ImageRequest{Ref: m.ref}, io.Discard)
		if err == nil {
			err = c.Close()
		}
		if err != nil {
			result <- err.Error()
			return
		}
		result <- c.Digest
	}()
	testenv.Receive(m.T, waits)
	return result
}

func (m *movingTag) failLayer(img v1.Image) {
	manifest, err := img.Manifest()
	testenv.Must(m.T, err)
	m.failRequests(manifest.Layers[0].Digest.Hex, http.StatusServiceUnavailable)
}

func TestContainersWaitForAMovedTagAndReadItsIndexOnce(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.native)
	m.checkContainer(ImageRequest{}, m.native, "")
	two := m.makeVersion("2")
	m.publishIndex(two)
	m.failLayer(two)
	first := m.startWaitingContainer()
	m.takeRequests()
	second := m.startWaitingContainer()
	m.checkMethods(m.takeRequests(), "HEAD")
	m.failRequests("", 0)
	if got := []string{testenv.Receive(t, first), testenv.Receive(t, second)}; !slices.Equal(got, []string{m.digestOf(two), m.digestOf(two)}) {
		t.Errorf("got %q, want %s", got, m.digestOf(two))
	}
}

func TestContainerChecksItsTagAfterJoiningAnOlderDownload(t *testing.T) {
	m := newMovingTag(t)
	m.publishIndex(m.native)
	m.failLayer(m.native)
	first := m.startWaitingContainer()
	two := m.makeVersion("2")
	m.publishIndex(two)
	second := m.startWaitingContainer()
	m.failRequests("", 0)
	testenv.Receive(t, first)
	if got := testenv.Receive(t, second); got != m.digestOf(two) {
		t.Errorf("got %s, want %s", got, m.digestOf(two))
	}
}

func TestKeptDigestNeedsNoCheckWhileItIsStored(t *testing.T) {
	m := newMovingTag(t)
	one, two := m.makeVersion("1"), m.makeVersion("2")
	kept := ImageRequest{KeptDigest: m.digestOf(one)}
	m.publishIndex(one)
	m.checkContainer(ImageRequest{}, one, "")
	m.publishIndex(two)
	m.checkContainer(ImageRequest{}, two, "")
	m.checkMethods(m.checkContainer(kept, one, "for this workspace"), "")
	m.checkContainer(ImageRequest{KeptDigest: kept.KeptDigest, Options: container.Options{Pull: true}}, two, "")
	testenv.Must(t, m.engine.Delete(ComputeID("base", m.ref)))
	m.checkContainer(kept, two, "")
}
