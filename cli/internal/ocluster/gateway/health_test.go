//go:build linux

package gateway_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"testing"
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
