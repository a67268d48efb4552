//go:build linux

package git

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// delayPack makes the server call prepare before it sends a pack.
func (s *server) delayPack(prepare func(w http.ResponseWriter, r *http.Request)) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := httptest.NewRecorder()
		s.answer(answer, r)
		w.Header().Set("Content-Type", answer.Header().Get("Content-Type"))
		const start = "000dpackfile\n"
		before, pack, found := bytes.Cut(answer.Body.Bytes(), []byte(start))
		_, _ = w.Write(before)
		if found {
			_, _ = io.WriteString(w, start)
			prepare(w, r)
			_, _ = w.Write(pack)
		}
	})
	s.before.Store(&handler)
}

// Keep-alive packets keep a fetch going. Without any, it is retried.
func TestSlowAndDeadServers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	s, b := newServer(t), newFixture(t)
	b.stallTimeout, b.outage.Limit = 4*time.Second, time.Minute
	r := s.repo(t, "project")
	var packs atomic.Int64
	s.delayPack(func(w http.ResponseWriter, _ *http.Request) {
		packs.Add(1)
		// The duration is the point: the server sends only keep-alive packets for longer than the timeout.
		for end := time.Now().Add(2 * b.stallTimeout); time.Now().Before(end); time.Sleep(b.stallTimeout / 20) {
			_, _ = io.WriteString(w, "0005\x01")
			_ = http.NewResponseController(w).Flush()
		}
	})
	if _, log := b.mustCheckout(t, r.url, r.commitAndPush("file", "slow")); packs.Load() != 1 {
		t.Errorf("a slow server was asked for %d packs; log %q", packs.Load(), log)
	}
	s.delayPack(func(w http.ResponseWriter, r *http.Request) {
		if packs.Add(1) == 2 {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	})
	if _, log := b.mustCheckout(t, r.url, r.commitAndPush("file", "dead")); !strings.Contains(log, "it sent nothing for") {
		t.Errorf("log %q", log)
	}
}

// Git may take long to index a pack. The watcher relies on this line of the trace to know that.
func TestTraceShowsTheEndOfAPack(t *testing.T) {
	s := newServer(t)
	r := s.repo(t, "project")
	r.commitAndPush("file", "x")
	for _, version := range []string{"0", "2"} {
		t.Setenv("GIT_TRACE_PACKET", "1")
		trace := gitOutput(t, t.TempDir(), "-c", "protocol.version="+version, "clone", "--quiet", "--bare", r.url, ".")
		if !strings.Contains(trace[max(0, len(trace)-1024):], "sideband< 0000") {
			t.Errorf("protocol %s: %s", version, trace)
		}
	}
}
