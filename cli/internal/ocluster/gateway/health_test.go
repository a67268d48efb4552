//go:build linux

package gateway_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// Anyone who reaches the gateway's port can read its metrics.
func TestMetricsAreOnlyThoseOfTheManual(t *testing.T) {
	w := startFixture(t, 1)
	transport := &http.Transport{DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return dialPinned(ctx, address, w.key.Digest())
	}}
	reply, err := (&http.Client{Transport: transport}).Get("https://" + w.address + "/metrics")
	w.must(err)
	defer reply.Body.Close()
	page, err := io.ReadAll(reply.Body)
	w.must(err)

	names := regexp.MustCompile(`(?m)^\w+`).FindAllString(string(page), -1)
	if want := []string{"go_goroutines", "weir_gateway_started_builds", "weir_stderr_dropped_lines_total"}; !slices.Equal(names, want) {
		t.Errorf("the metrics are %q, want %q", names, want)
	}
	if !regexp.MustCompile(`(?m)^go_goroutines [1-9]`).Match(page) {
		t.Errorf("the gateway counts no goroutines:\n%s", page)
	}
}

// A gateway that stops still waits for the first bytes of a new connection.
func TestNewConnectionOutlastsTheStop(t *testing.T) {
	w := startFixture(t, 1)
	const tries = 5 // on a busy machine, the request may come after the gateway has stopped waiting
	var reply []byte
	for range tries {
		conn, err := dialPinned(t.Context(), w.address, w.key.Digest())
		w.must(err)
		var stopping sync.WaitGroup
		stopping.Go(w.stop)
		testenv.WaitUntil(t, "the gateway to close its port", func() bool {
			probe, err := net.Dial("tcp", w.address)
			return err != nil || probe.Close() != nil
		})
		_, _ = io.WriteString(conn, "GET /readyz HTTP/1.0\r\n\r\n") // a failure leaves the reply empty
		reply, _ = io.ReadAll(conn)
		_ = conn.Close() // the gateway has closed its end
		stopping.Wait()
		if len(reply) > 0 {
			break
		}
		w.startGateway(w.listen())
	}
	if !strings.Contains(string(reply), "the gateway is stopping") {
		t.Errorf("the reply is %q", reply)
	}
}
