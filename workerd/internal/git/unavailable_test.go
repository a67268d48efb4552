//go:build linux

package git

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// failRequests makes the server fail some requests before it answers again.
func (s *server) failRequests(requests int64, fail http.HandlerFunc) {
	var left atomic.Int64
	left.Store(requests)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if left.Add(-1) >= 0 {
			fail(w, r)
			return
		}
		s.answer(w, r)
	})
	s.before.Store(&handler)
}

func hangUp(w http.ResponseWriter, _ *http.Request) {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err == nil {
		conn.Close()
	}
}

// A brief server outage only delays a build.
func TestServerOutageIsRetried(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s := newServer(t)
	r := s.repo(t, "project")
	for bare, fail := range map[bool]http.HandlerFunc{
		false: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		true:  hangUp,
	} {
		b := newFixture(t)
		b.outage.Limit, b.bare, b.tags = time.Minute, bare, true
		content := fmt.Sprint(bare)
		commit := r.commitAndPush("file", content)
		s.failRequests(4, fail) // the listing of tags, the fetch, and two probes
		dir, log := b.mustCheckout(t, r.url, commit)
		wantFile(t, dir, "file", content)
		if !strings.Contains(log, "git server 127.0.0.1:") || !strings.Contains(log, "is unavailable") {
			t.Errorf("bare is %v: log %q", bare, log)
		}
	}
}

// A fetch is also retried if the server interrupts it but answers other requests.
func TestBrokenFetchIsRetried(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	b.outage.Limit = time.Minute
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "x")
	broken := false
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte("command=fetch")) && !broken {
			broken = true
			w.Header().Set("Content-Type", "application/x-git-upload-pack-result")
			_, _ = io.WriteString(w, "000dpackfile\n0100\x01PACK")
			return
		}
		s.answer(w, r)
	})
	s.before.Store(&handler)
	dir, log := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "file", "x")
	if !broken || !strings.Contains(log, "trying again") {
		t.Errorf("log %q", log)
	}
}

// Jobs whose commits are cached proceed while another waits for the server.
func TestOutageDoesNotBlockCachedCheckouts(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	b.outage.Limit = 5 * time.Minute
	r := s.repo(t, "project")
	here := r.commitAndPush("file", "here")
	b.mustCheckout(t, r.url, here)
	next := r.commitAndPush("file", "next")
	s.failRequests(1<<40, hangUp)

	ctx, cancel := context.WithCancelCause(t.Context())
	waits, cancelled := make(chan struct{}), errors.New("cancelled")
	log := &firstWrite{of: "trying again", done: waits}
	var ended sync.WaitGroup
	ended.Go(func() {
		err := b.Prepare(ctx, Request{URL: r.url, Commits: []string{next}, Tags: true}, t.TempDir()+"/checkout", log)
		if !errors.Is(err, cancelled) {
			t.Errorf("the job that waits ended with %v", err)
		}
	})
	testenv.Receive(t, waits)
	dir, _ := b.mustCheckout(t, r.url, here)
	wantFile(t, dir, "file", "here")
	cancel(cancelled)
	ended.Wait()
}

type firstWrite struct {
	of   string
	done chan struct{}
	once sync.Once
}

func (w *firstWrite) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(w.of)) {
		w.once.Do(func() { close(w.done) })
	}
	return len(p), nil
}

// An ssh server is probed at the address that the ssh program would use.
func TestProbeSSH(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	testenv.Need(t, "ssh", "openssh-client")
	b := newFixture(t)
	greets := listen(t, func(conn *net.TCPConn) {
		_, _ = io.WriteString(conn, "SSH-2.0-test\r\n")
		conn.Close()
	})
	silent := listen(t, func(conn *net.TCPConn) { conn.Close() })
	for address, answers := range map[string]bool{greets: true, silent: false} {
		c := b.cloneOf(Request{URL: "ssh://git@" + address + "/project.git", Commits: []string{strings.Repeat("a", 40)}}, io.Discard)
		err := c.probeServer(t.Context())
		if away, ok := errors.AsType[*outage.Error](err); ok == answers || (ok && away.Service != "git server "+address) || (!ok && err != nil) {
			t.Errorf("%s: %v", address, err)
		}
	}
}

// A wrong address is the job's fault, and is reported quickly.
func TestUnknownHostFailsQuickly(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	b := newFixture(t)
	b.outage.Limit = time.Second
	r := Request{URL: "http://git..nowhere/project.git", Commits: []string{strings.Repeat("a", 40)}} // no name server is asked for such a name
	wantFailure(t, b.Prepare(t.Context(), r, t.TempDir()+"/checkout", io.Discard), "host git..nowhere does not exist")
}

// The worker waits out an outage of the server even behind a proxy that still answers, by asking
// for a login or redirecting.
func TestServerOutageBehindProxyIsRetried(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	b.outage.Limit = 5 * time.Minute
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "x")
	log := &firstWrite{of: "trying again", done: make(chan struct{})}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-log.done:
			s.answer(w, r)
		default:
			if strings.HasPrefix(r.UserAgent(), "git/") {
				w.WriteHeader(http.StatusBadGateway)
			} else {
				w.WriteHeader(http.StatusUnauthorized)
			}
		}
	})
	s.before.Store(&handler)
	if err := b.Prepare(t.Context(), Request{URL: r.url, Commits: []string{commit}}, t.TempDir()+"/checkout", log); err != nil {
		t.Error(err)
	}
}

// A server that has served a job is assumed to exist, even if DNS loses its name during an outage.
func TestServerIsKnownAfterCheckout(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "x")
	other := b.cloneOf(Request{URL: s.repo(t, "other").url, Commits: []string{commit}}, io.Discard)
	before := other.outageWaiter().Known
	b.mustCheckout(t, r.url, commit)
	if after := other.outageWaiter().Known; before || !after {
		t.Errorf("known before the checkout: %v, after it: %v", before, after)
	}
}
