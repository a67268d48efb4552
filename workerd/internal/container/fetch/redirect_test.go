//go:build linux

package fetch

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	served "github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

func TestRedirectToPrivateAddressMustBeAllowed(t *testing.T) {
	must := func(err error) {
		t.Helper()
		testenv.Must(t, err)
	}
	files := served.New(served.Logger(log.New(io.Discard, "", 0)))
	storage := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the storage got the registry's login")
		}
		files.ServeHTTP(w, r)
	}))
	defer storage.Close()
	img, err := random.Image(100, 1)
	must(err)
	stored, err := name.ParseReference(storage.Listener.Addr().String() + "/a:v1")
	must(err)
	must(remote.Write(stored, img))
	layers, err := img.Layers()
	must(err)
	layer, err := layers[0].Digest()
	must(err)

	for _, redirected := range []string{"/blobs/", layer.Hex} {
		// Test both clients: go-containerregistry fetches the configuration, and weir fetches the
		// layers.
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if _, _, ok := r.BasicAuth(); !ok {
				w.Header().Set("WWW-Authenticate", `Basic realm="registry"`)
				w.WriteHeader(http.StatusUnauthorized)
			} else if strings.Contains(r.URL.Path, redirected) {
				http.Redirect(w, r, storage.URL+r.URL.Path+"?signature=private", http.StatusTemporaryRedirect)
			} else {
				files.ServeHTTP(w, r)
			}
		}))
		defer front.Close()
		host := strings.Replace(front.Listener.Addr().String(), "127.0.0.1", "localhost", 1)
		ref, err := name.ParseReference(host + "/a:v1")
		must(err)
		login, err := logins.Of(map[string][]byte{logins.Secret: []byte(`{"auths":{"` + host + `":{"username":"ci","password":"hunter2"}}}`)})
		must(err)
		for allowed, works := range map[string]bool{"": false, "127.0.0.2": false, "127.0.0.1": true, "127.0.0.0/24": true} {
			targets, err := ParseRedirectTargets(strings.Fields(allowed))
			must(err)
			f := New(Config{RedirectTargets: targets})
			r, err := f.connectRegistry(t.Context(), ref, login, f.network, io.Discard)
			must(err)
			fetched, err := r.fetchImage(t.Context(), platformChoice{})
			if err == nil {
				layers, _ = fetched.Layers()
				content, _ := layers[0].Compressed()
				_, err = io.Copy(io.Discard, content) // this checks the digest
			}
			if (err == nil) != works || (err != nil && (!strings.Contains(err.Error(), "--allow-redirect-to") || strings.Contains(err.Error(), "signature"))) {
				t.Errorf("%s with %q allowed: %v", redirected, allowed, err)
			}
		}
	}
	if _, err := ParseRedirectTargets([]string{"s3.example.org"}); err == nil {
		t.Error("a name is accepted")
	}
}
