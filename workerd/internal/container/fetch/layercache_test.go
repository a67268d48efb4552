//go:build linux

package fetch_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

func TestLayerCache(t *testing.T) {
	testenv.NeedRoot(t)
	img := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("secret", "of one team", 0o644)})
	layers, _ := img.Layers()
	digest, _ := layers[0].Digest()
	size, _ := layers[0].Size()
	var downloads atomic.Int32
	var isDenied atomic.Bool
	var deny atomic.Value // holds an http.HandlerFunc
	watch := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, digest.Hex) {
				if isDenied.Load() {
					deny.Load().(http.HandlerFunc)(w, r)
					return
				}
				if r.Header.Get("Range") == "" {
					downloads.Add(1)
				}
			}
			next.ServeHTTP(w, r)
		})
	}
	first, second := serve(t, "a:v1", img, watch)+"/a:v1", serve(t, "a:v1", img, watch)+"/a:v1"
	dir := t.TempDir()
	cache, err := fetch.OpenLayerCache(dir, size) // room for one layer
	testenv.Must(t, err)
	f := fetch.New(fetch.Config{Layers: cache})
	pull := func(ref string) {
		into := t.TempDir()
		_, err := f.Fetch(t.Context(), ref, nil, into, io.Discard)
		if text, _ := os.ReadFile(filepath.Join(into, "secret")); (string(text) == "of one team") == isDenied.Load() || (err != nil) != isDenied.Load() {
			t.Errorf("with denied=%v: the image has %q, %v", isDenied.Load(), text, err)
		}
	}
	expect := func(when string, wantDownloads int32, wantFiles int) []string {
		t.Helper()
		files, _ := filepath.Glob(dir + "/*")
		if got := downloads.Swap(0); got != wantDownloads || len(files) != wantFiles {
			t.Fatalf("%s: %d downloads and the files %v, want %d and %d", when, got, files, wantDownloads, wantFiles)
		}
		return files
	}

	var jobs sync.WaitGroup
	for range 4 {
		jobs.Go(func() { pull(first) })
	}
	jobs.Wait()
	kept := expect("four jobs at once", 1, 1)

	isDenied.Store(true)
	for _, how := range []http.HandlerFunc{
		func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
		func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, strings.Repeat("Sign in. ", 1000))
		},
		func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodHead {
				w.WriteHeader(http.StatusNotFound)
			}
		},
	} {
		deny.Store(how)
		pull(first)
	}
	isDenied.Store(false)

	testenv.Must(t, os.WriteFile(kept[0], make([]byte, size), 0o600))
	pull(first)
	pull(first)
	expect("after a crash has damaged it", 1, 1)

	pull(second)
	expect("from another registry, which may only claim to have it", 1, 1)

	for files, before := range []time.Time{time.Now().Add(time.Hour), time.Now().Add(-time.Hour)} {
		pull(second)
		downloads.Store(0)
		testenv.Must(t, cache.PruneUntil(func() bool { return false }, before))
		expect("after pruning", 0, files)
	}
}

func TestLayerCacheDoesNotWaitForAStalledDownload(t *testing.T) {
	testenv.NeedRoot(t)
	t.Parallel()
	img := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("a", "text", 0o644)})
	layers, _ := img.Layers()
	digest, _ := layers[0].Digest()
	var requests atomic.Int32
	stalled, resume := make(chan struct{}), make(chan struct{})
	ref := serve(t, "a:v1", img, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, digest.Hex) && requests.Add(1) == 1 {
				close(stalled)
				<-resume
			}
			next.ServeHTTP(w, r)
		})
	}) + "/a:v1"
	cache, err := fetch.OpenLayerCache(t.TempDir(), 1<<20)
	testenv.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	pull := func() {
		if _, err := fetch.New(fetch.Config{Layers: cache}).Fetch(ctx, ref, nil, t.TempDir(), io.Discard); err != nil {
			t.Error(err)
		}
	}
	var first sync.WaitGroup
	first.Go(pull)
	testenv.Receive(t, stalled)
	pull()
	close(resume)
	first.Wait()
}

func TestLayerCacheLeavesRoomForImages(t *testing.T) {
	testenv.NeedRoot(t)
	disk := t.TempDir()
	runtime.LockOSThread() // never unlocked: only this thread has the mount
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Skip("needs a mount namespace:", err)
	}
	if err := cmp.Or(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""), unix.Mount("tmpfs", disk, "tmpfs", 0, "size=1m")); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Unmount(disk, unix.MNT_DETACH) }()
	cache, err := fetch.OpenLayerCache(disk+"/kept", 1<<30)
	testenv.Must(t, err)
	noise := make([]byte, 600<<10)
	_, _ = rand.Read(noise)
	for _, c := range []struct {
		content  string
		wantKept int
	}{{string(noise), 0}, {string(noise[:80<<10]), 1}, {strings.Repeat("x", 980<<10), 0}} {
		ref := serve(t, "a:v1", fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("a", c.content, 0o644)}),
			func(h http.Handler) http.Handler { return h })
		into, _ := os.MkdirTemp(disk, "")
		_, err := fetch.New(fetch.Config{Layers: cache}).Fetch(t.Context(), ref+"/a:v1", nil, into, io.Discard)
		text, _ := os.ReadFile(into + "/a")
		if kept, _ := os.ReadDir(disk + "/kept"); err != nil || string(text) != c.content || len(kept) != c.wantKept {
			t.Errorf("a file of %d bytes: got %d, %v; kept %v", len(c.content), len(text), err, kept)
		}
		_ = os.RemoveAll(into)
	}
}
