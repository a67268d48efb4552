//go:build linux

package git

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// failDownloads makes the server fail the requests for a pack. It still lists its refs.
func (s *server) failDownloads(fail http.HandlerFunc) {
	s.before.Store(new(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // serve has read it before
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte("command=fetch")) {
			fail(w, r)
			return
		}
		s.answer(w, r)
	})))
}

func answerWith(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

// waitLog is a job's log that calls onWait with each line about a wait.
type waitLog struct {
	strings.Builder
	onWait func(line string)
}

func (l *waitLog) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte("; trying again in ")) {
		l.onWait(string(p))
	}
	return l.Builder.Write(p)
}

// wantFirstWait checks the line with which a job begins to wait, and returns the log until then.
func (b *fixture) wantFirstWait(t *testing.T, url, commit string, words ...string) (log string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	first := ""
	out := &waitLog{onWait: func(line string) {
		first = line
		cancel()
	}}
	b.outage.Limit = outage.DefaultLimit
	err := b.Prepare(ctx, Request{URL: url, Commits: []string{commit}, Bare: b.bare, Client: b.client}, t.TempDir()+"/checkout", out)
	for _, w := range words {
		if !strings.Contains(first, w) {
			t.Errorf("no wait with %q: %v\n%s", w, err, out)
		}
	}
	return out.String()
}

func TestFailedFirstDownloadGetsFiveMinutes(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "x")
	for _, status := range []int{http.StatusTooManyRequests, http.StatusBadGateway} {
		s.failDownloads(answerWith(status))
		b.wantFirstWait(t, r.url, commit, fmt.Sprint("error: ", status), "giving up in 5m0s")
	}
}

func TestServerShortOfMemoryKeepsFetchShallow(t *testing.T) {
	f := startForge(t)
	r := newServer(t).repo(t, "project")
	commit, url := r.commitAndPush("file", "x"), "forge:"+r.bare
	write(t, f.dir+"/pack", "echo 'fatal: Out of memory, malloc failed' >&2; exit 128")
	write(t, f.dir+"/before", "export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=uploadpack.packObjectsHook GIT_CONFIG_VALUE_0='sh "+f.dir+"/pack'")
	b := f.newWorker(t, "")
	b.wantFirstWait(t, url, commit, "Out of memory", "giving up in 5m0s")

	waits := 0
	log := &waitLog{onWait: func(string) {
		waits++
		if waits == 2 {
			write(t, f.dir+"/before", "")
		}
	}}
	request := Request{URL: url, Commits: []string{commit}, Bare: true}
	testenv.Must(t, b.Prepare(t.Context(), request, t.TempDir()+"/checkout", log))
	if b.cloneOf(request, io.Discard).existsOnDisk() {
		t.Errorf("the worker has fetched the history:\n%s", log)
	}
}

func TestLastingThrottleIsNotTheJobsFault(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	s.failDownloads(answerWith(http.StatusTooManyRequests))
	_, _, err := b.checkout(t.Context(), r.url, r.commitAndPush("file", "x"))
	if _, isOutage := errors.AsType[*outage.Error](err); !isOutage || !strings.Contains(err.Error(), "error: 429") {
		t.Errorf("got %v, want an outage that names the answer", err)
	}
}

func TestWaitAfterNotFoundNamesOtherCauses(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	b.mustCheckout(t, r.url, r.commitAndPush("file", "x"))
	s.before.Store(new(answerWith(http.StatusNotFound)))
	b.wantFirstWait(t, r.url, r.commitAndPush("file", "y"), "not found", "may also be deleted, or closed to this login", "giving up in 1m0s")
}

// throttle answers as GitHub does to an address that has downloaded too much without a login.
func throttle(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("WWW-Authenticate", "Basic")
	http.Error(w, "Repository not found.", http.StatusUnauthorized)
}

func TestLoginIsAwaitedOnlyIfRepositoryHasWorkedWithout(t *testing.T) {
	s, b := newServer(t), newLoginFixture(t, Config{})
	public, private := s.repo(t, "public"), s.repo(t, "private")
	s.requireLogin("private")
	b.mustCheckout(t, public.url, public.commitAndPush("file", "x"))
	b.client = ann
	b.mustCheckout(t, private.url, private.commitAndPush("file", "x"))
	b.client = bob
	b.outage.Limit = outage.DefaultLimit
	b.wantFailureAtOnce(t, private.url, private.head(), "the server requires a login", false)

	commit := public.commitAndPush("file", "y")
	s.failDownloads(throttle)
	b.wantFirstWait(t, public.url, commit, "could not read Username", "has worked without a login", "giving up in 1m0s")
	b.client = ann // The server refuses her login, which it would not have asked for otherwise.
	b.wantFirstWait(t, public.url, commit, "has worked without a login", "giving up in 1m0s")
	b.client = bob
	b.outage.Limit = time.Millisecond
	_, _, err := b.checkout(t.Context(), public.url, commit)
	wantFailure(t, err, "the server requires a login")
}

// The worker's login opens the repository, and its submodule on another server needs none.
func TestThrottledSubmoduleOfPrivateRepositoryIsAwaited(t *testing.T) {
	own, other := newServer(t), newServer(t)
	b := newLoginFixture(t, Config{Credentials: writeCredentials(t, own)})
	app, lib := own.repo(t, "private"), other.repo(t, "lib")
	own.requireLogin("private")
	b.mustCheckout(t, app.url, app.commitSubmodule(lib.url, lib.commitAndPush("file", "x")))
	other.failDownloads(throttle)
	b.wantFirstWait(t, app.url, app.commitSubmodule(lib.url, lib.commitAndPush("file", "y")), "has worked without a login", "giving up in 1m0s")

	write(t, b.credentials, "")
	b.wantFailureAtOnce(t, app.url, app.head(), "the server requires a login", false)
}
