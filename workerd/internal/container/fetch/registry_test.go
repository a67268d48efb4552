//go:build linux

package fetch_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

// disconnectAfter makes a registry drop each connection after some bytes. It either supports ranges or
// sends everything again.
func disconnectAfter(after int, ranges bool, asked *atomic.Int32) func(http.Handler) http.Handler {
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var from int
			_, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from)
			r.Header.Del("Range")
			answer := httptest.NewRecorder()
			next.ServeHTTP(answer, r)
			body := answer.Body.Bytes()
			maps.Copy(w.Header(), answer.Header())
			if len(body) < 1<<20 {
				w.WriteHeader(answer.Code)
				_, _ = w.Write(body) // the client notices the missing bytes
				return
			}
			limit := int(asked.Add(1)) * after // otherwise a download without ranges would never complete
			if ranges {
				body, limit = body[from:], after
			}
			w.Header().Set("Content-Length", fmt.Sprint(len(body)))
			if ranges && from > 0 {
				w.WriteHeader(http.StatusPartialContent)
			}
			_, _ = w.Write(body[:min(limit, len(body))])
			if limit < len(body) {
				panic(http.ErrAbortHandler)
			}
		})
	}
}

// A layer arrives whole, however often its connection is dropped.
func TestCutConnections(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	noise := make([]byte, 3<<20)
	if _, err := rand.Read(noise); err != nil {
		t.Fatal(err)
	}
	img := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("noise", string(noise), 0o644)})
	for _, ranges := range []bool{true, false} {
		var asked atomic.Int32
		ref := serve(t, "a:v1", img, disconnectAfter(5<<18, ranges, &asked)) + "/a:v1"
		dir := t.TempDir()
		var log bytes.Buffer
		if _, err := fetch.New(fetch.Config{}).Fetch(t.Context(), ref, nil, dir, &log); err != nil {
			t.Errorf("ranges %v: %v", ranges, err)
			continue
		}
		if got, err := os.ReadFile(filepath.Join(dir, "noise")); err != nil || !bytes.Equal(got, noise) || asked.Load() != 3 {
			t.Errorf("ranges %v: after %d requests %d bytes, %v", ranges, asked.Load(), len(got), err)
		}
		if !strings.Contains(log.String(), "the connection ended after 1310720 of the ") {
			t.Errorf("the log is\n%s", log.String())
		}
	}
}

// If a mirror fails in the middle of a layer, the download continues from the registry itself.
func TestMirrorFailureFallsBackToRegistry(t *testing.T) {
	testenv.NeedRoot(t)
	noise := make([]byte, 3<<20)
	if _, err := rand.Read(noise); err != nil {
		t.Fatal(err)
	}
	img := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("noise", string(noise), 0o644)})
	origin := serve(t, "a:v1", img, nil)
	var asked atomic.Int32
	ending := func(next http.Handler) http.Handler {
		cut := disconnectAfter(1<<20, true, &asked)(next)
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if asked.Load() > 0 {
				http.Error(w, "closed for ever", http.StatusServiceUnavailable)
				return
			}
			cut.ServeHTTP(w, r)
		})
	}
	c := fetch.Config{Mirrors: []fetch.Mirror{{Registry: origin, Host: serve(t, "a:v1", img, ending), Plain: true}}}
	dir := t.TempDir()
	if _, err := fetch.New(c).Fetch(t.Context(), origin+"/a:v1", nil, dir, io.Discard); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "noise")); err != nil || !bytes.Equal(got, noise) || asked.Load() != 1 {
		t.Errorf("%d bytes, %v, the mirror was asked %d times", len(got), err, asked.Load())
	}
}

// A registry outage counts as the worker's failure, not the job's, and is reported only after
// waiting for the registry.
func TestRegistryOutage(t *testing.T) {
	s := httptest.NewServer(http.NotFoundHandler())
	s.Close()
	c := fetch.Config{Outages: outage.Waiter{Limit: time.Millisecond}}
	_, err := fetch.New(c).Fetch(t.Context(), strings.TrimPrefix(s.URL, "http://")+"/a:v1", nil, t.TempDir(), io.Discard)
	_, isAway := errors.AsType[*outage.Error](err)
	_, isFailure := errors.AsType[*jobfault.Failure](err)
	if !isAway || isFailure || !strings.Contains(err.Error(), "registry 127.0.0.1") {
		t.Errorf("%v", err)
	}
}

// A wrong registry name is the job's mistake, and is reported soon.
func TestRegistryWithoutAHost(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := fetch.Config{Outages: outage.Waiter{Limit: time.Second}}
	// this name is invalid, so no name server is asked
	_, err := fetch.New(c).Fetch(t.Context(), "registry..nowhere/a:v1", nil, t.TempDir(), io.Discard)
	if _, ok := errors.AsType[*jobfault.Failure](err); !ok || !strings.Contains(err.Error(), "host registry..nowhere does not exist") {
		t.Errorf("%v", err)
	}
}

// rateLimit answers "too many requests" a number of times.
func rateLimit(times int32, header string) func(http.Handler) http.Handler {
	var asked atomic.Int32
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v2/" && asked.Add(1) <= times {
				w.Header().Set("Retry-After", header)
				http.Error(w, `{"errors":[{"code":"TOOMANYREQUESTS"}]}`, http.StatusTooManyRequests)
				return
			}
			next.ServeHTTP(w, r)
		})
	}
}

// A busy registry is retried after the time in its Retry-After header, and the log explains the
// wait.
func TestTooManyRequests(t *testing.T) {
	img := fetchtest.Image(t, []string{"A=1"})
	ref := serve(t, "a:v1", img, rateLimit(2, "1")) + "/a:v1"
	var log bytes.Buffer
	got, err := fetch.New(fetch.Config{}).Fetch(t.Context(), ref, nil, t.TempDir(), &log)
	if err != nil || len(got.Env) != 1 || strings.Count(log.String(), "gets too many requests (429); trying again in 1s\n") != 2 {
		t.Errorf("%v, %v; log:\n%s", got, err, log.String())
	}

	ref = serve(t, "a:v1", img, rateLimit(1, time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))) + "/a:v1"
	ctx, cancel := context.WithCancelCause(t.Context())
	limit := errors.New("the job's time limit")
	output := writerFunc(func(p []byte) (int, error) {
		if strings.Contains(string(p), "trying again in 5m0s") {
			cancel(limit)
		}
		return len(p), nil
	})
	if _, err := fetch.New(fetch.Config{}).Fetch(ctx, ref, nil, t.TempDir(), output); !errors.Is(err, limit) {
		t.Errorf("at the end of the job's time: %v", err)
	}
}

// A busy mirror is waited for if the registry itself is unreachable.
func TestBusyMirror(t *testing.T) {
	mirror := serve(t, "a:v1", fetchtest.Image(t, []string{"A=1"}), rateLimit(1, ""))
	c := fetch.Config{Mirrors: []fetch.Mirror{{Registry: "127.0.0.1:1", Host: mirror, Plain: true}}}
	if img, err := fetch.New(c).Fetch(t.Context(), "127.0.0.1:1/a:v1", nil, t.TempDir(), io.Discard); err != nil || len(img.Env) != 1 {
		t.Errorf("%v, %v", img, err)
	}
}

// A worker without internet cannot look up the registry's name. The job is to blame only if the mirror has answered.
func TestMirrorOutageWithoutRegistryName(t *testing.T) {
	unnamed := strings.Repeat("x", 64) + ".invalid" // too long for DNS, so the lookup fails without a query
	for mirror, isMirrorDown := range map[string]bool{
		"127.0.0.1:1":  true,
		"m." + unnamed: true,
		serve(t, "other:v1", fetchtest.Image(t, nil), nil): false,
	} {
		c := fetch.Config{
			Mirrors: []fetch.Mirror{{Registry: unnamed, Host: mirror, Plain: true}},
			Outages: outage.Waiter{Limit: time.Nanosecond},
		}
		_, err := fetch.New(c).Describe(t.Context(), unnamed+"/team/a:v1", nil, io.Discard)
		away, isOutage := errors.AsType[*outage.Error](err)
		blamesName := strings.Contains(err.Error(), "does not exist; is the address correct?")
		if isOutage != isMirrorDown || blamesName == isMirrorDown || (isOutage && !strings.HasSuffix(away.Service, mirror)) {
			t.Errorf("with the mirror %s: %v", mirror, err)
		}
	}
}

// An image with the outdated manifest schema 1, from before 2017, fails as the job's mistake.
func TestOldManifest(t *testing.T) {
	host := serve(t, "a:v1", fetchtest.Image(t, nil), nil)
	put, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+host+"/v2/a/manifests/old", strings.NewReader(`{"schemaVersion":1}`))
	testenv.Must(t, err)
	put.Header.Set("Content-Type", "application/vnd.docker.distribution.manifest.v1+prettyjws")
	answer, err := http.DefaultClient.Do(put)
	if err != nil || answer.Body.Close() != nil || answer.StatusCode != http.StatusCreated {
		t.Fatal(answer, err)
	}
	_, err = fetch.New(fetch.Config{}).Fetch(t.Context(), host+"/a:old", nil, t.TempDir(), io.Discard)
	if _, ok := errors.AsType[*jobfault.Failure](err); !ok || !strings.Contains(err.Error(), "schema 1") {
		t.Errorf("%v", err)
	}
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// indexOf is an index of images, each with its platform's name in its environment.
func indexOf(t *testing.T, platforms ...v1.Platform) v1.ImageIndex {
	t.Helper()
	var index v1.ImageIndex = empty.Index
	for _, p := range platforms {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add: fetchtest.Image(t, []string{"FOR=" + p.String()}), Descriptor: v1.Descriptor{Platform: &p},
		})
	}
	return index
}

// A machine picks the image of an index that its CPU can run. If there is none, that is the job's
// mistake.
func TestPlatforms(t *testing.T) {
	here := v1.Platform{OS: "linux", Architecture: runtime.GOARCH}
	later, never := here, here
	later.Variant, never.Variant = "v3", "v99"
	other := v1.Platform{OS: "linux", Architecture: "mips64"}
	host := serve(t, "a:v1", fetchtest.Image(t, nil), nil)
	for tag, c := range map[string]struct {
		platforms []v1.Platform
		want      string
	}{
		"variants": {[]v1.Platform{other, never, later, here}, "FOR=" + here.String()},
		"none":     {[]v1.Platform{other, {OS: "unknown", Architecture: "unknown"}}, ""},
	} {
		index := indexOf(t, c.platforms...)
		ref, err := name.ParseReference(host+"/a:"+tag, name.Insecure)
		if err == nil {
			err = remote.WriteIndex(ref, index)
		}
		testenv.Must(t, err)
		// A layout's index may contain another index.
		dir := t.TempDir()
		if path, err := layout.Write(dir, empty.Index); err != nil {
			t.Fatal(err)
		} else if err := path.AppendIndex(index); err != nil {
			t.Fatal(err)
		}
		for _, ref := range []string{host + "/a:" + tag, "oci:" + dir} {
			img, err := fetch.New(fetch.Config{Local: true}).Fetch(t.Context(), ref, nil, t.TempDir(), io.Discard)
			_, isFailure := errors.AsType[*jobfault.Failure](err)
			if c.want == "" && (!isFailure ||
				!strings.Contains(err.Error(),
					"it is not available for linux/"+runtime.GOARCH+", which this worker runs, only for linux/mips64")) {
				t.Errorf("%s: %v, %v", ref, img, err)
			}
			if c.want != "" && (err != nil || !slices.Equal(img.Env, []string{c.want})) {
				t.Errorf("%s: %v, %v, want %s", ref, img, err, c.want)
			}
		}
	}
}

// lostNetwork is a transport to a registry without images. Until a given time, all requests fail.
type lostNetwork struct {
	until time.Time
	err   error
}

func (n *lostNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	if time.Now().Before(n.until) {
		return nil, n.err
	}
	answer := &http.Response{StatusCode: http.StatusNotFound, Body: http.NoBody, Request: r}
	if r.URL.Path == "/v2/" {
		answer.StatusCode = http.StatusOK
	}
	return answer, nil
}

// A registry that has answered before is waited for if its name stops resolving, or if it hangs.
func TestKnownRegistryIsWaitedFor(t *testing.T) {
	defer func(was http.RoundTripper) { remote.DefaultTransport = was }(remote.DefaultTransport)
	for _, lost := range []error{&net.DNSError{Name: "registry.example", IsNotFound: true}, os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			network := new(lostNetwork)
			remote.DefaultTransport = network
			f := fetch.New(fetch.Config{})
			for _, away := range []time.Duration{0, 2 * time.Minute} {
				*network = lostNetwork{time.Now().Add(away), lost}
				_, err := f.Fetch(t.Context(), "registry.example/app:v1", nil, t.TempDir(), io.Discard)
				if err == nil || !strings.Contains(err.Error(), "does not exist in its registry") {
					t.Errorf("away for %v: %v, want the registry's answer", away, err)
				}
			}
		})
	}
}

func TestPlatformChoosesTheClosestVariant(t *testing.T) {
	ref, err := name.ParseReference(serve(t, "a:v1", fetchtest.Image(t, nil), nil)+"/a:index", name.Insecure)
	testenv.Must(t, err)
	arm := func(variant string) v1.Platform {
		return v1.Platform{OS: "linux", Architecture: "arm", Variant: variant}
	}
	windows := v1.Platform{OS: "windows", Architecture: "amd64"}
	testenv.Must(t, remote.WriteIndex(ref, indexOf(t, windows, arm("v5"), arm("v7"), v1.Platform{OS: "linux", Architecture: "386"})))
	for wanted, want := range map[platform.Name]string{
		"linux/arm/v8": "linux/arm/v7", "linux/arm/v7": "linux/arm/v7", "linux/arm/v6": "linux/arm/v5", "linux/386": "linux/386",
		"linux/arm64": "", "linux/amd64": "",
	} {
		img, err := fetch.New(fetch.Config{Fallback: "linux/386"}).ForPlatform(wanted).Describe(t.Context(), ref.String(), nil, io.Discard)
		_, isRefused := errors.AsType[*jobfault.Failure](err)
		if got := strings.TrimPrefix(strings.Join(img.Env, ""), "FOR="); got != want || isRefused != (want == "") {
			t.Errorf("--platform %s gets %q (%v), want %q", wanted, got, err, want)
		}
	}
}
