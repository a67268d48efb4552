//go:build linux

package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

// A node serves its health page over TLS and a worker over plain HTTP. weir health detects which.
func TestHealth(t *testing.T) {
	ready := true
	pages := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" && !ready {
			http.Error(w, "not ready: copying logs\nnot ready: \x1b[2Jlate", http.StatusServiceUnavailable)
			return
		}
		_, _ = w.Write([]byte("ok\n"))
	})
	node, worker := httptest.NewTLSServer(pages), httptest.NewServer(pages)
	defer node.Close()
	defer worker.Close()
	for _, s := range []*httptest.Server{node, worker} {
		address := s.Listener.Addr().String()
		ready = true
		if code, out, said := run(t, "health", address); code != cmdenv.ExitOK || out != "ok\n" {
			t.Errorf("%s, ready: exit code %d, %q, %q", s.URL, code, out, said)
		}
		ready = false
		code, out, said := run(t, "health", address)
		if code != 1 || out != "" || !strings.Contains(said, "not ready: copying logs\nnot ready:  [2Jlate\n") {
			t.Errorf("%s, not ready: exit code %d, %q, %q", s.URL, code, out, said)
		}
		if code, _, said := run(t, "health", "--live", address); code != cmdenv.ExitOK {
			t.Errorf("%s, live: exit code %d, %q", s.URL, code, said)
		}
		s.Close()
		if code, _, said := run(t, "health", address); code != 1 || !strings.Contains(said, "no node or worker listens on "+address) {
			t.Errorf("%s, closed: exit code %d, %q", s.URL, code, said)
		}
	}
}

func TestHealthAsksThisMachineAlone(t *testing.T) {
	for listen, want := range map[string]string{
		":7001": "localhost:7001", "[::]:7001": "localhost:7001", "0.0.0.0:1": "localhost:1", "127.0.0.1:2": "127.0.0.1:2", "[::1]:3": "[::1]:3",
		"n1.example.org:7001": "", "192.0.2.1:7001": "", "7001": "", "127.0.0.1": "", "https://127.0.0.1:7001": "",
	} {
		if own, err := health.LoopbackAddress(listen); own != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", listen, own, err, want)
		}
	}
}

// The image's health check queries the container's main process, at the address in its arguments.
func TestHealthOfContainer(t *testing.T) {
	for line, want := range map[string]string{
		"/usr/local/bin/weir server --name n1":                     "[{127.0.0.1:7001 false}]",
		"/usr/local/bin/weir server --http-listen=:81":             "[{localhost:81 false}]",
		"/usr/local/bin/weir snapshot agent --to s3://b":           "[{127.0.0.1:7003 false}]",
		"/sbin/docker-init -- /bin/weir web --listen 0.0.0.0:8443": "[{localhost:8443 true}]",
		"weir web --listen 192.0.2.1:8443":                         "[{192.0.2.1:8443 true}]",
		"weir worker --metrics-listen=":                            "[]",
		"weir ocluster serve":                                      "[]",
		"/bin/sh /start": "[{127.0.0.1:7001 false} " +
			"{127.0.0.1:7002 false} {127.0.0.1:7003 false} {127.0.0.1:7080 true}]",
	} {
		if got := fmt.Sprint(containerTargets(newRoot(&cmdenv.Env{}), strings.Fields(line))); got != want {
			t.Errorf("%s: it asks %s, want %s", line, got, want)
		}
	}
	web := httptest.NewTLSServer(http.StripPrefix("/healthz", http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	defer web.Close()
	if _, err := health.CheckPage(t.Context(), []health.Page{{Address: web.Listener.Addr().String(), LiveOnly: true}}, false); err != nil {
		t.Errorf("a process without /readyz: %v", err)
	}
}
