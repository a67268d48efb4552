//go:build linux

package metricspages

import (
	"bytes"
	"compress/gzip"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/testenv"
)

// The cluster can request only the pages that the worker's operator has named, and the operator can
// name only URLs on this machine.
func TestPagesOfOtherMachinesAreRefused(t *testing.T) {
	for pair, ok := range map[string]bool{
		"room=http://127.0.0.1:9000/metrics": true, "room=http://[::1]:9000/": true, "host-metrics=http://localhost:9101/metrics": true,
		"room": false, "room=": false, "=http://127.0.0.1/": false, "metrics=http://127.0.0.1/": false, "Room=http://127.0.0.1/": false,
		"a/b=http://127.0.0.1/": false, "room=https://127.0.0.1/": false, "room=http://10.0.0.1/": false, "room=http://example.org/": false,
		"room=http://169.254.169.254/latest": false, "room=http://user:secret@127.0.0.1/": false, "room=file:///etc/passwd": false,
	} {
		if _, err := New(prometheus.NewRegistry(), []string{pair}); (err == nil) != ok {
			t.Errorf("%s: %v", pair, err)
		}
	}
}

// newPatientPages leaves a busy machine enough time to compress megabytes while it reads them.
func newPatientPages(t *testing.T, pair string) *Pages {
	t.Helper()
	p, err := New(prometheus.NewRegistry(), []string{pair})
	testenv.Must(t, err)
	p.client.Timeout = 2 * time.Minute
	return p
}

func TestLargePageIsRefused(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	var size int
	exporter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, strings.Repeat("x", size))
	}))
	defer exporter.Close()
	p := newPatientPages(t, "big="+exporter.URL)
	for _, size = range []int{0, pageBytes} {
		zipped, err := p.Gzipped(t.Context(), "big")
		testenv.Must(t, err)
		text, err := gzip.NewReader(bytes.NewReader(zipped))
		testenv.Must(t, err)
		if all, err := io.ReadAll(text); err != nil || len(all) != size {
			t.Errorf("%d bytes of %d, %v", len(all), size, err)
		}
	}
	size = pageBytes + 1
	if _, err := p.Gzipped(t.Context(), "big"); err == nil || !strings.Contains(err.Error(), "more than") {
		t.Errorf("%d bytes: %v", size, err)
	}
}

// A page that is too large even when compressed is refused. Sending it would end the session.
func TestPageThatPacksBadlyIsRefused(t *testing.T) {
	noise := make([]byte, packedBytes+packedBytes/8)
	rand.NewChaCha8([32]byte{1}).Read(noise)
	exporter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(noise) }))
	defer exporter.Close()
	p := newPatientPages(t, "noise="+exporter.URL)
	if zipped, err := p.Gzipped(t.Context(), "noise"); err == nil || !strings.Contains(err.Error(), "is too large") {
		t.Errorf("%d bytes, %v", len(zipped), err)
	}
}
