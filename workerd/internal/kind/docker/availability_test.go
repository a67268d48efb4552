//go:build linux

package docker

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// stubEngine answers pings with a configurable error.
type stubEngine struct {
	Engine
	err error
}

func (e *stubEngine) Ping(context.Context) error { return e.err }

// If a registry that jobs have used successfully is unreachable, and no other one answers, the worker has
// no network. A registry that jobs have only named proves nothing.
func TestAvailabilityTracksUnreachableRegistries(t *testing.T) {
	var isOffline atomic.Bool
	one := httptest.NewServer(http.NotFoundHandler())
	two := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if isOffline.Load() {
			panic(http.ErrAbortHandler)
		}
	}))
	defer two.Close()
	image := func(s *httptest.Server) string { return strings.TrimPrefix(s.URL, "http://") + "/app:1" }
	engine := &stubEngine{}
	r := &availability{engine: engine}
	silent := func(image string, want bool) {
		t.Helper()
		if got := r.checkRegistryDown(t.Context(), image); got != want {
			t.Errorf("%s: silent is %v", image, got)
		}
	}
	ready := func(want bool) {
		t.Helper()
		if why := r.unreadyReason(); (why == "") != want {
			t.Errorf("it is not ready because of %q", why)
		}
	}
	silent("127.0.0.1:1/bogus:1", true)
	ready(true)
	r.recordUsedImages([]string{image(one), image(two), ""})
	silent(image(one), false)
	one.Close()
	isOffline.Store(true)
	silent(image(one), true)
	ready(false)
	r.probeOutage(t.Context())
	ready(false)
	isOffline.Store(false)
	r.probeOutage(t.Context())
	ready(true)
	silent(image(two), false)
	ready(true)
	silent(image(one), true) // this registry is now known to be the only one that is down
	ready(true)

	r.recordUsedImages([]string{image(one)}) // the engine reaches it by another route
	silent(image(one), false)
	ready(true)

	engine.err = errors.New("away")
	if r.pingEngine(t.Context()) == nil || !r.isEngineDown() {
		t.Error("the engine is said to answer")
	}
	ready(false)
	engine.err = nil
	r.probeOutage(t.Context())
	ready(true)
}

// An engine that stops kills its steps, and docker may report that only after the restart.
func TestRetryOfABuildThatEndsAfterTheEngineIsBack(t *testing.T) {
	engine := &stubEngine{}
	e := &Executor{available: availability{engine: engine}}
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		err := e.retryTransient(t.Context(), io.Discard, nil, func(bool) error {
			tries++
			if tries > 1 {
				return &jobfault.Failure{ExitCode: 3}
			}
			for _, engine.err = range []error{errors.New("away"), nil} {
				_ = e.available.pingEngine(t.Context()) // as another job would
			}
			return &jobfault.Failure{ExitCode: 137}
		})
		if got := kindOf(err); got != "failure 3" || tries != 2 {
			t.Errorf("%s after %d tries", got, tries)
		}
	})
}

// A brief network outage can look as if a registry's host did not exist. A host that really does not exist
// is the job's mistake, and is reported soon.
func TestRetryOfUnresolvableHost(t *testing.T) {
	for _, comesBack := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) { testUnresolvableHost(t, comesBack) })
	}
}

func testUnresolvableHost(t *testing.T, comesBack bool) {
	e := &Executor{available: availability{engine: &stubEngine{}}}
	tries := 0
	err := e.retryTransient(t.Context(), io.Discard, nil, func(bool) error {
		tries++
		if comesBack && tries == 3 {
			return nil
		}
		return classifyError("dial tcp: lookup nowhere.example: no such host", "https://nowhere.example/added") // the worker only pings registries
	})
	if _, failed := errors.AsType[*jobfault.Failure](err); failed == comesBack || (!failed && err != nil) {
		t.Errorf("after %d tries: %v", tries, err)
	}
}

// A registry that jobs have used exists, whatever name servers answer during an outage.
func TestRetryWaitsForUnresolvableKnownRegistry(t *testing.T) {
	const image = "registry.example/app:1"
	e := &Executor{available: availability{engine: &stubEngine{}}}
	e.available.recordUsedImages([]string{image})
	e.available.engineOnly["registry.example"] = true // so the worker does not ping it
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		err := e.retryTransient(t.Context(), io.Discard, nil, func(bool) error {
			tries++
			if tries > hostTries {
				return nil
			}
			return classifyError("dial tcp: lookup registry.example: no such host", image)
		})
		if err != nil {
			t.Errorf("after %d tries: %v", tries, err)
		}
	})
}

// A job may succeed before the worker has noticed that its registry is back. The registry's next
// outage counts like the first.
func TestAvailabilityDetectsSecondOutage(t *testing.T) {
	var away atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if away.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer s.Close()
	image := strings.TrimPrefix(s.URL, "http://") + "/app:1"
	r := &availability{engine: &stubEngine{}}
	for i := range 2 {
		away.Store(false)
		r.recordUsedImages([]string{image})
		r.probeEngineOnlyRegistries(t.Context())
		away.Store(true)
		if !r.checkRegistryDown(t.Context(), image) || r.unreadyReason() == "" {
			t.Errorf("outage %d is not noticed", i+1)
		}
	}
}
