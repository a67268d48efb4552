//go:build linux

package fetch_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

func TestMirrorThatWasSilentInTheCheckIsAskedLast(t *testing.T) {
	testenv.NeedRoot(t)
	img := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("file", "x", 0o644)})
	manifest, err := img.Manifest()
	testenv.Must(t, err)
	for name, c := range map[string]struct {
		failing     string // in the paths for which the registry answers with status
		status      int
		needsMirror bool
	}{
		"sound registry":    {},
		"missing tag":       {"/manifests/", http.StatusNotFound, true},
		"rate limit":        {"/manifests/", http.StatusTooManyRequests, true},
		"unavailable layer": {manifest.Layers[0].Digest.Hex, http.StatusBadGateway, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var hasStarted, isSilent atomic.Bool
			var mirrorRequests atomic.Int64
			host := serve(t, "a:v1", img, func(next http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if hasStarted.Load() && c.status != 0 && strings.Contains(r.URL.Path, c.failing) {
						w.WriteHeader(c.status)
						return
					}
					next.ServeHTTP(w, r)
				})
			})
			mirror := serve(t, "a:v1", img, func(next http.Handler) http.Handler {
				return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if isSilent.Load() {
						<-r.Context().Done()
						return
					}
					if strings.Contains(r.URL.Path, "/manifests/") && hasStarted.Load() {
						mirrorRequests.Add(1)
					}
					next.ServeHTTP(w, r)
				})
			})
			shared := fetch.New(fetch.Config{Mirrors: []fetch.Mirror{{Registry: host, Host: mirror, Plain: true}}})
			job, ref := shared.ForJob(), host+"/a:v1"
			hasStarted.Store(true)
			isSilent.Store(true)
			testenv.WaitForSuccess(t, "the check to reach the registry", func() error {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := job.WithoutWaiting().FindTagDigest(ctx, ref, nil)
				if _, isMissing := errors.AsType[*container.MissingTagError](err); isMissing {
					t.Error("the tag counts as deleted, although the mirror may have it")
				}
				if c.failing == "/manifests/" {
					return nil
				}
				return err
			})
			isSilent.Store(false)

			_, err := job.Fetch(t.Context(), ref, nil, t.TempDir(), io.Discard)
			if asked := mirrorRequests.Swap(0); err != nil || (asked > 0) != c.needsMirror {
				t.Errorf("the pull has asked the mirror %d times: %v", asked, err)
			}
			if _, err := shared.ForJob().Describe(t.Context(), ref, nil, io.Discard); err != nil || mirrorRequests.Load() == 0 {
				t.Errorf("another job has not asked the mirror: %v", err)
			}
		})
	}
}
