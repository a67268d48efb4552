package idtoken

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/testenv/issuertest"
)

const (
	issuerURL = "https://issuer.test"
	audience  = "weir:cluster"
)

func verify(i *issuertest.Issuer, text string) (Claims, error) {
	keys, err := ParseKeys(i.Keys())
	if err != nil {
		return nil, err
	}
	token, err := Parse(text)
	if err != nil {
		return nil, err
	}
	return token.Verify(keys, []string{audience, "app"}, time.Now())
}

func TestUnsoundTokensAreRefused(t *testing.T) {
	i, run := issuertest.New(issuerURL), issuertest.GitHub("main")
	in := func(d time.Duration) int64 { return time.Now().Add(d).Unix() }
	signWith := func(algorithm jose.SignatureAlgorithm, key any, o *jose.SignerOptions) string {
		signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, o)
		testenv.Must(t, err)
		text, err := jwt.Signed(signer).Claims(map[string]any(run.With("iss", issuerURL, "aud", audience, "exp", in(time.Hour)))).Serialize()
		testenv.Must(t, err)
		return text
	}
	_, strangersKey, err := ed25519.GenerateKey(nil)
	testenv.Must(t, err)
	sound := strings.Split(i.Sign(audience, run), ".")
	branch := strings.Split(i.Sign(audience, issuertest.GitHub("x")), ".")
	for name, c := range map[string]struct{ token, want string }{
		"sound":                {strings.Join(sound, "."), "<nil>"},
		"a list of one":        {i.Sign("", run.With("aud", []string{audience})), "<nil>"},
		"within the leeway":    {i.Sign(audience, run.With("exp", in(-10*time.Second), "nbf", in(30*time.Second))), "<nil>"},
		"another audience":     {i.Sign("weir:other", run), `for the audience "weir:other"`},
		"two audiences":        {i.Sign("", run.With("aud", []string{audience, "cloud"})), "2 audiences"},
		"no audience":          {i.Sign("", run.With("aud", nil)), "0 audiences"},
		"no exp":               {i.Sign(audience, run.With("exp", nil)), "no claim exp"},
		"expired":              {i.Sign(audience, run.With("exp", in(-2*time.Minute))), "expired at"},
		"early":                {i.Sign(audience, run.With("nbf", in(10*time.Minute))), "not valid yet"},
		"none":                 {base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + sound[1] + ".", "no JSON Web Token"},
		"HS256":                {signWith(jose.HS256, i.Keys(), nil), "no JSON Web Token"},
		"a key in the header":  {signWith(jose.EdDSA, strangersKey, &jose.SignerOptions{EmbedJWK: true}), "no known key"},
		"another issuer's key": {issuertest.New(issuerURL).Sign(audience, run), "no known key"},
		"changed claims":       {branch[0] + "." + sound[1] + "." + branch[2], "no known key"},
		"oversized":            {i.Sign(audience, run.With("pad", strings.Repeat("x", MaxTokenBytes))), "the limit is 16384"},
	} {
		_, err := verify(i, c.token)
		if text := fmt.Sprint(err); !strings.Contains(text, c.want) || strings.Contains(text, "eyJ") {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

func TestOnlyPublicKeysAreStored(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	testenv.Must(t, err)
	normalize := func(keys ...any) (string, error) {
		set, err := json.Marshal(map[string]any{"keys": keys})
		testenv.Must(t, err)
		set, err = NormalizeKeys(set)
		return string(set), err
	}
	a, b := jose.JSONWebKey{Key: public, KeyID: "a"}, jose.JSONWebKey{Key: public, KeyID: "b"}
	useless := []any{jose.JSONWebKey{Key: private}, jose.JSONWebKey{Key: []byte("secret")}, jose.JSONWebKey{Key: public, Use: "enc"},
		map[string]string{"kty": "future"}}
	want, err := normalize(a, b)
	testenv.Must(t, err)
	if got, err := normalize(append(useless, b, a)...); got != want {
		t.Errorf("got %s (%v), want %s", got, err, want)
	}
	if got, err := normalize(useless...); err == nil {
		t.Errorf("a set without a public key gives %s", got)
	}
}

// No text passes with claims that the issuer has not signed.
func FuzzToken(f *testing.F) {
	i := issuertest.New(issuerURL)
	f.Add(i.Sign(audience, issuertest.GitHub("main")))
	f.Add("e30.e30.")
	f.Fuzz(func(t *testing.T, text string) {
		if claims, err := verify(i, text); err == nil && claims.Who() != "acme/app refs/heads/main push run 7" {
			t.Errorf("accepted %v", claims)
		}
	})
}

// What is stored can be read, and stays the same.
func FuzzKeys(f *testing.F) {
	f.Add(issuertest.New(issuerURL).Keys())
	f.Add([]byte(`{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}, null]}`))
	f.Fuzz(func(t *testing.T, set []byte) {
		if stored, err := NormalizeKeys(set); err == nil {
			if again, err := NormalizeKeys(stored); string(again) != string(stored) {
				t.Errorf("%s becomes %s (%v)", stored, again, err)
			}
		}
	})
}
