// Package openid reads the public documents of an issuer of identity tokens, as OpenID Connect's discovery
// defines them. It uses only HTTPS, and follows no redirects.
package openid

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// MaxDocumentBytes limits the size of a document.
const MaxDocumentBytes = 1 << 20

// Provider is what an issuer says about itself.
type Provider struct {
	Issuer   string `json:"issuer"`
	KeysURL  string `json:"jwks_uri"`
	AuthURL  string `json:"authorization_endpoint"`
	TokenURL string `json:"token_endpoint"`
}

// NewClient returns a client that follows no redirects. A nil transport means the default one, which
// honours HTTPS_PROXY and SSL_CERT_FILE.
func NewClient(transport http.RoundTripper) *http.Client {
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// Discover asks an issuer for its addresses.
func Discover(ctx context.Context, transport http.RoundTripper, issuer string) (Provider, error) {
	url := strings.TrimSuffix(issuer, "/") + "/.well-known/openid-configuration"
	body, err := Get(ctx, transport, url)
	if err != nil {
		return Provider{}, err
	}
	var p Provider
	if json.Unmarshal(body, &p) != nil {
		return Provider{}, fmt.Errorf("%s is no configuration of OpenID Connect", url)
	}
	if p.Issuer != issuer {
		return Provider{}, fmt.Errorf("the issuer calls itself %.200q, not %q", p.Issuer, issuer)
	}
	return p, nil
}

// Get returns a document.
func Get(ctx context.Context, transport http.RoundTripper, url string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil || req.URL.Scheme != "https" {
		return nil, fmt.Errorf("%.200q is no https URL", url)
	}
	req.Header.Set("Cache-Control", "no-cache")
	req.Close = true // the next request comes minutes later
	reply, err := NewClient(transport).Do(req)
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	if reply.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("get %.200q: status %d", url, reply.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(reply.Body, MaxDocumentBytes+1))
	if len(body) > MaxDocumentBytes {
		return nil, fmt.Errorf("get %.200q: it has more than %d bytes", url, MaxDocumentBytes)
	}
	return body, err
}
