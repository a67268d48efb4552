// Package issuertest is an issuer of identity tokens for tests. It signs any claims, and serves its keys by
// OpenID Connect's discovery, in memory or behind a test's own server.
package issuertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

// Claims are the claims of a token.
type Claims map[string]any

// With returns a copy with more claims, given as pairs of a name and a value. The value nil removes a claim.
func (c Claims) With(pairs ...any) Claims {
	next := maps.Clone(c)
	for i := 0; i < len(pairs); i += 2 {
		next[pairs[i].(string)] = pairs[i+1]
	}
	return next
}

// GitHub returns the claims of a push to a branch of repository 815, whose owner is 4711.
func GitHub(branch string) Claims {
	return Claims{
		"sub": "repo:acme/app:ref:refs/heads/" + branch, "repository_owner": "acme", "repository_owner_id": "4711",
		"repository": "acme/app", "repository_id": "815", "ref": "refs/heads/" + branch, "event_name": "push", "run_id": "7",
	}
}

// GitLab is like GitHub, for GitLab.
func GitLab(branch string) Claims {
	return Claims{
		"sub": "project_path:acme/app:ref_type:branch:ref:" + branch, "namespace_id": "4711", "project_path": "acme/app",
		"project_id": "815", "ref": branch, "ref_type": "branch", "pipeline_source": "push", "job_id": "7",
	}
}

// Buildkite is like GitHub, for Buildkite.
func Buildkite(branch string) Claims {
	return Claims{
		"sub": "organization:acme:pipeline:app", "organization_id": "4711", "pipeline_slug": "app", "pipeline_id": "815",
		"build_branch": branch, "build_source": "webhook", "build_number": 7,
	}
}

// Issuer has one key at a time. It is safe for concurrent use.
type Issuer struct {
	URL     string
	IsDown  atomic.Bool  // RoundTrip fails
	Hangs   atomic.Bool  // RoundTrip waits until its request is cancelled
	Fetches atomic.Int64 // requests for the discovery document

	key atomic.Pointer[jose.JSONWebKey]
}

// New returns an issuer with a new key.
func New(url string) *Issuer {
	i := &Issuer{URL: url}
	i.Rotate()
	return i
}

// Rotate withdraws the issuer's key, and makes a new one.
func (i *Issuer) Rotate() {
	i.key.Store(&jose.JSONWebKey{Key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), KeyID: rand.Text()})
}

// Keys returns the public key set.
func (i *Issuer) Keys() []byte {
	return must(json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.key.Load().Public()}}))
}

// Sign returns a token that lasts five minutes, unless the claims say otherwise.
func (i *Issuer) Sign(audience string, claims Claims) string {
	all := map[string]any{"iss": i.URL, "aud": audience, "iat": time.Now().Unix(), "exp": time.Now().Add(5 * time.Minute).Unix()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.key.Load()}, nil))
	return must(jwt.Signed(signer).Claims(all).Serialize())
}

// ServeHTTP serves the discovery document and the keys. A test of the code flow serves /authorize and /token itself.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/.well-known/openid-configuration":
		i.Fetches.Add(1)
		_ = json.NewEncoder(w).Encode(map[string]string{ // the caller may have gone
			"issuer": i.URL, "jwks_uri": i.URL + "/keys", "authorization_endpoint": i.URL + "/authorize", "token_endpoint": i.URL + "/token",
		})
	case "/keys":
		_, _ = w.Write(i.Keys())
	default:
		http.NotFound(w, r)
	}
}

// RoundTrip answers a request in memory.
func (i *Issuer) RoundTrip(r *http.Request) (*http.Response, error) {
	if i.Hangs.Load() {
		<-r.Context().Done()
	}
	if i.IsDown.Load() || r.Context().Err() != nil {
		return nil, errors.New("the issuer is down")
	}
	w := httptest.NewRecorder()
	i.ServeHTTP(w, r)
	return w.Result(), nil
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
