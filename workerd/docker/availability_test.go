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
)

// silentEngine answers or does not.
type silentEngine struct {
	Engine
	err error
}

func (e *silentEngine) Ask(context.Context) error { return e.err }

// When a registry with which jobs have succeeded is silent, and no other one answers, the
// worker has no network. A registry that jobs only name tells nothing.
func TestWhatASilentRegistryTells(t *testing.T) {
	one, two := httptest.NewServer(http.NotFoundHandler()), httptest.NewServer(http.NotFoundHandler())
	defer two.Close()
	image := func(s *httptest.Server) string { return strings.TrimPrefix(s.URL, "http://") + "/app:1" }
	engine := &silentEngine{}
	r := &availability{engine: engine}
	silent := func(image string, want bool) {
		t.Helper()
		if got := r.silence(t.Context(), image); got != want {
			t.Errorf("%s: silent is %v", image, got)
		}
	}
	ready := func(want bool) {
		t.Helper()
		if why := r.why(); (why == "") != want {
			t.Errorf("it is not ready because of %q", why)
		}
	}
	silent("127.0.0.1:1/bogus:1", true)
	ready(true)
	r.used([]string{image(one), image(two), ""})
	silent(image(one), false)
	one.Close()
	silent(image(one), true)
	ready(false)
	r.askAgain(t.Context())
	ready(false)
	silent(image(two), false)
	ready(true)
	silent(image(one), true) // alone, as is known now
	ready(true)

	r.used([]string{image(one)}) // the engine has another way to it
	silent(image(one), false)
	ready(true)

	engine.err = errors.New("away")
	if r.askEngine(t.Context()) == nil || !r.engineAway() {
		t.Error("the engine is said to answer")
	}
	ready(false)
	engine.err = nil
	r.askAgain(t.Context())
	ready(true)
}

// A network that is away for a moment may look as if a registry's host did not exist. One that
// does not is the job's mistake, and told soon.
func TestAHostWithoutAnAddress(t *testing.T) {
	for _, comesBack := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) { hostWithoutAnAddress(t, comesBack) })
	}
}

func hostWithoutAnAddress(t *testing.T, comesBack bool) {
	e := &Executor{available: availability{engine: &silentEngine{}}}
	tries := 0
	err := e.persist(t.Context(), io.Discard, func() error {
		if tries++; comesBack && tries == 3 {
			return nil
		}
		return judge("dial tcp: lookup nowhere.example: no such host", "https://nowhere.example/added") // the worker asks only registries itself
	})
	if _, failed := errors.AsType[*Failure](err); failed == comesBack || !failed && err != nil {
		t.Errorf("after %d tries: %v", tries, err)
	}
}

// A registry that jobs have used exists, whatever name servers say while it is away.
func TestAKnownRegistryWithoutAnAddress(t *testing.T) {
	const image = "registry.example/app:1"
	e := &Executor{available: availability{engine: &silentEngine{}}}
	e.available.used([]string{image})
	e.available.hidden["registry.example"] = true // so the worker does not ask it
	synctest.Test(t, func(t *testing.T) {
		tries := 0
		err := e.persist(t.Context(), io.Discard, func() error {
			if tries++; tries > hostTries {
				return nil
			}
			return judge("dial tcp: lookup registry.example: no such host", image)
		})
		if err != nil {
			t.Errorf("after %d tries: %v", tries, err)
		}
	})
}

// A job may succeed before the worker has noticed that its registry is back. The registry's next
// outage counts like the first.
func TestASecondOutageOfARegistry(t *testing.T) {
	var away atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if away.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer s.Close()
	image := strings.TrimPrefix(s.URL, "http://") + "/app:1"
	r := &availability{engine: &silentEngine{}}
	for i := range 2 {
		away.Store(false)
		r.used([]string{image})
		r.askHidden(t.Context())
		away.Store(true)
		if !r.silence(t.Context(), image) || r.why() == "" {
			t.Errorf("outage %d is not noticed", i+1)
		}
	}
}
