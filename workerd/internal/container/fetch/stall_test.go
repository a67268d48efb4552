//go:build linux

package fetch_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

// A registry that falls silent, before or during an answer, is unavailable.
func TestStallingRegistry(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	img := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("a", "1", 0o644)})
	manifest, err := img.Manifest()
	testenv.Must(t, err)
	for path, sendsHeader := range map[string]bool{"/manifests/v1": false, manifest.Config.Digest.Hex: true, manifest.Layers[0].Digest.Hex: true} {
		var stalled atomic.Bool
		host := serve(t, "a:v1", img, func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method != http.MethodGet || !strings.HasSuffix(r.URL.Path, path) {
					next.ServeHTTP(w, r)
					return
				}
				stalled.Store(true)
				if sendsHeader {
					_ = http.NewResponseController(w).Flush()
				}
				<-r.Context().Done()
			})
		})
		f := fetch.New(fetch.Config{StallTimeout: 200 * time.Millisecond, Outages: outage.Waiter{Limit: time.Nanosecond}})
		for !stalled.Load() { // on a busy machine, an earlier request may time out
			_, err := f.Fetch(t.Context(), host+"/a:v1", nil, t.TempDir(), io.Discard)
			if _, away := errors.AsType[*outage.Error](err); !away || !strings.Contains(err.Error(), "it sent nothing for 200ms") {
				t.Fatalf("silence at %s: %v", path, err)
			}
		}
	}
}
