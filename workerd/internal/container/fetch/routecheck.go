//go:build linux

package fetch

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/remote/transport"
)

// maxErrorBody is how much of a 404 is searched for the protocol's codes.
const maxErrorBody = 64 << 10

// noRouteError is a 404 from a server that answers so for /v2/ too, as a reverse proxy does while
// its registry restarts.
type noRouteError struct{ answer error }

func (e *noRouteError) Error() string { return "its /v2/ is missing too: " + e.answer.Error() }
func (e *noRouteError) Unwrap() error { return e.answer }

// routeCheckTransport lets a 404 pass only if it comes from the registry at host: it has the protocol's
// codes, or the registry's /v2/ works.
type routeCheckTransport struct {
	next http.RoundTripper
	host string
}

func isPing(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/v2/") }

// RoundTrip implements http.RoundTripper. After a 404 without the protocol's codes, it asks for /v2/. If that
// is not found either, the 404 did not come from the registry, and it returns a *noRouteError. Otherwise it
// sends the request once more.
func (t routeCheckTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := t.next.RoundTrip(r)
	isNotFoundAtRegistry := err == nil && answer.StatusCode == http.StatusNotFound && r.URL.Host == t.host
	if !isNotFoundAtRegistry || isPing(r) || r.Body != nil {
		return answer, err
	}
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxErrorBody))
	_ = answer.Body.Close() // it has been read
	if err != nil {
		return nil, err
	}
	answer.Body = io.NopCloser(bytes.NewReader(body))
	var coded transport.Error
	if json.Unmarshal(body, &coded) == nil && len(coded.Errors) > 0 && coded.Errors[0].Code != "" {
		return answer, nil
	}
	pingURL := url.URL{
		Scheme: r.URL.Scheme,
		Host:   t.host,
		Path:   "/v2/",
	}
	ping, err := http.NewRequestWithContext(r.Context(), http.MethodGet, pingURL.String(), nil)
	if err != nil {
		return nil, err
	}
	pong, err := t.next.RoundTrip(ping)
	if err != nil {
		return nil, fmt.Errorf("ask for /v2/ after a 404: %w", err)
	}
	_ = pong.Body.Close() // only the status matters
	if pong.StatusCode == http.StatusNotFound {
		return nil, &noRouteError{transport.CheckError(answer, http.StatusOK)}
	}
	return t.next.RoundTrip(r) // The route may have come back since the first answer.
}
