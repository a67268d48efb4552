//go:build linux

package fetch_test

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

func TestTagDigestDownloadsManifestOnlyWithoutHeader(t *testing.T) {
	img := fetchtest.Image(t, nil)
	want, err := img.Digest()
	testenv.Must(t, err)
	for dropped, wantDownloads := range map[string]int64{"Docker-Content-Digest": 1, "Etag": 0} {
		var downloads atomic.Int64
		host := serve(t, "a:v1", img, func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/manifests/") {
					downloads.Add(1)
				}
				answer := httptest.NewRecorder()
				next.ServeHTTP(answer, r)
				maps.Copy(w.Header(), answer.Header())
				w.Header().Del(dropped)
				w.WriteHeader(answer.Code)
				_, _ = answer.Body.WriteTo(w) // the client notices missing bytes
			})
		})
		f := fetch.New(fetch.Config{})
		if got, err := f.FindTagDigest(t.Context(), host+"/a:v1", nil); err != nil || got != want.String() {
			t.Errorf("without %s: %q, %v; want %s", dropped, got, err, want)
		}
		if got := downloads.Load(); got != wantDownloads {
			t.Errorf("without %s: %d downloads of a manifest, want %d", dropped, got, wantDownloads)
		}
		if _, err := f.FindTagDigest(t.Context(), host+"/a:missing", nil); !isFailure(err) {
			t.Errorf("a missing tag without %s: %v", dropped, err)
		}
	}
}
