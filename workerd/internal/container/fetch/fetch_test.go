//go:build linux

package fetch_test

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// serve runs a real registry, wrapped in handle, that serves img in repo.
func serve(t *testing.T, repo string, img v1.Image, handle func(http.Handler) http.Handler) (host string) {
	t.Helper()
	r := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	plain := httptest.NewServer(r)
	t.Cleanup(plain.Close)
	ref, err := name.ParseReference(strings.TrimPrefix(plain.URL, "http://")+"/"+repo, name.Insecure)
	if err == nil {
		err = remote.Write(ref, img)
	}
	testenv.Must(t, err)
	if handle == nil {
		return strings.TrimPrefix(plain.URL, "http://")
	}
	s := httptest.NewServer(handle(r))
	t.Cleanup(s.Close)
	return strings.TrimPrefix(s.URL, "http://")
}

func TestRegistry(t *testing.T) {
	fetchtest.Run(t, func(t *testing.T, img v1.Image) (container.Fetcher, string) {
		return fetch.New(fetch.Config{}), serve(t, "some/image:v1", img, nil) + "/some/image:v1"
	})
}

func TestMirror(t *testing.T) {
	fetchtest.Run(t, func(t *testing.T, img v1.Image) (container.Fetcher, string) {
		host := serve(t, "library/busybox:latest", img, nil)
		m, err := fetch.ParseMirror("docker.io=http://" + host + "/")
		testenv.Must(t, err)
		return fetch.New(fetch.Config{Mirrors: []fetch.Mirror{{Registry: "docker.io", Host: "127.0.0.1:1", Plain: true}, m}}), "busybox"
	})
}

// The path of a mirror is a project in a registry, or the location of a registry on a web server.
func TestMirrorWithPath(t *testing.T) {
	testenv.NeedRoot(t)
	img := fetchtest.Image(t, []string{"FROM=mirror"}, []fetchtest.Entry{fetchtest.File("a", "1", 0o644)})
	project := serve(t, "hub/cache/library/busybox:latest", img, nil)
	below := serve(t, "library/busybox:latest", img, func(h http.Handler) http.Handler { return http.StripPrefix("/repository/Hub", h) })
	for _, url := range []string{project + "/hub/cache", project + "/v2/hub/cache/", below + "/repository/Hub", below + "/repository/Hub/v2/"} {
		m, err := fetch.ParseMirror("127.0.0.1:1=http://" + url)
		testenv.Must(t, err)
		var log strings.Builder
		f := fetch.New(fetch.Config{Mirrors: []fetch.Mirror{m}, Outages: outage.Waiter{Limit: time.Millisecond}})
		if _, err := f.Fetch(t.Context(), "127.0.0.1:1/library/busybox", nil, t.TempDir(), &log); err != nil || log.Len() > 0 {
			t.Errorf("%s: %v\n%s", url, err, &log)
		}
	}
	if m, err := fetch.ParseMirror("index.docker.io=https://m.example.org"); err != nil || m.Registry != "docker.io" {
		t.Errorf("another name of Docker Hub: %v, %v", m, err)
	}
}

func TestCredentialStoreIsNamed(t *testing.T) {
	img := fetchtest.Image(t, nil)
	private, public := serve(t, "a:v1", img, requireLogin), serve(t, "a:v1", img, nil)
	for config, says := range map[string]string{
		`{"auths":{"HOST":{}},"credsStore":"desktop"}`:                           `credential store "desktop"`,
		`{"auths":{"other":{"auth":"YTpi"}},"credHelpers":{"HOST":"ecr-login"}}`: `credential store "ecr-login"`,
		`{"auths":{"https://HOST":{}}}`:                                          "no credentials for " + private,
	} {
		l, err := logins.Of(map[string][]byte{logins.Secret: []byte(strings.ReplaceAll(config, "HOST", private))})
		testenv.Must(t, err)
		if _, err := fetch.New(fetch.Config{}).Describe(t.Context(), private+"/a:v1", l, io.Discard); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", config, err)
		}
		if _, err := fetch.New(fetch.Config{}).Describe(t.Context(), public+"/a:v1", l, io.Discard); err != nil {
			t.Errorf("%s, with a public image: %v", config, err)
		}
	}
}

func TestLayout(t *testing.T) {
	fetchtest.Run(t, func(t *testing.T, img v1.Image) (container.Fetcher, string) {
		dir := t.TempDir()
		path, err := layout.Write(dir, empty.Index)
		testenv.Must(t, err)
		other := fetchtest.Image(t, []string{"OTHER=1"})
		for tag, img := range map[string]v1.Image{"v1": img, "v2": other} {
			testenv.Must(t, path.AppendImage(img, layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": tag})))
		}
		return fetch.New(fetch.Config{Local: true}), "oci:" + dir + ":v1"
	})
}

func TestArchive(t *testing.T) {
	fetchtest.Run(t, func(t *testing.T, img v1.Image) (container.Fetcher, string) {
		file := filepath.Join(t.TempDir(), "image.tar")
		tag, err := name.NewTag("x:v1")
		if err == nil {
			err = tarball.WriteToFile(file, tag, img)
		}
		testenv.Must(t, err)
		return fetch.New(fetch.Config{Local: true}), "docker-archive:" + file
	})
}

// keychain has one password for everything.
type keychain struct{}

func (keychain) Resolve(authn.Resource) (authn.Authenticator, error) {
	return &authn.Basic{Username: "ann", Password: "hunter2"}, nil
}

// requireLogin admits only Ann.
func requireLogin(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "ann" || password != "hunter2" {
			w.Header().Set("WWW-Authenticate", `Basic realm="x"`)
			http.Error(w, `{"errors":[{"code":"UNAUTHORIZED"}]}`, http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// Images from a mirror are cached for all jobs, so one job's login must not be used for it.
func TestMirrorGetsNoLogins(t *testing.T) {
	mirror := serve(t, "a:v1", fetchtest.Image(t, []string{"FROM=mirror"}), requireLogin)
	origin := serve(t, "a:v1", fetchtest.Image(t, []string{"FROM=registry"}), nil)
	l, err := logins.Of(map[string][]byte{logins.Secret: enginetest.DockerConfig(mirror, "ann", "hunter2")})
	testenv.Must(t, err)
	c := fetch.Config{Mirrors: []fetch.Mirror{{Registry: origin, Host: mirror, Plain: true}}}
	for from, keys := range map[string]authn.Keychain{"registry": nil, "mirror": keychain{}} {
		// The machine's own credentials may be used for the mirror.
		c.Keychain = keys
		img, err := fetch.New(c).Fetch(t.Context(), origin+"/a:v1", l, t.TempDir(), io.Discard)
		if err != nil || !slices.Equal(img.Env, []string{"FROM=" + from}) {
			t.Errorf("want the image of the %s: %v, %v", from, img, err)
		}
	}
}

func TestCredentials(t *testing.T) {
	ref := serve(t, "a:v1", fetchtest.Image(t, []string{"A=1"}), requireLogin) + "/a:v1"
	_, err := fetch.New(fetch.Config{}).Fetch(t.Context(), ref, nil, t.TempDir(), io.Discard)
	if _, ok := errors.AsType[*jobfault.Failure](err); !ok || !strings.Contains(err.Error(), "--secret docker-config:FILE") {
		t.Errorf("without credentials: %v", err)
	}
	img, err := fetch.New(fetch.Config{Keychain: keychain{}}).Fetch(t.Context(), ref, nil, t.TempDir(), io.Discard)
	if err != nil || len(img.Env) != 1 {
		t.Errorf("with credentials: %v, %v", img, err)
	}
}

// A registry that answers 500 for a while is waited for.
func TestRegistryRecovers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	var asked atomic.Int32
	stumble := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if asked.Add(1) <= 2 {
				http.Error(w, "try later", http.StatusInternalServerError)
				return
			}
			next.ServeHTTP(w, r)
		})
	}
	ref := serve(t, "a:v1", fetchtest.Image(t, []string{"A=1"}), stumble) + "/a:v1"
	img, err := fetch.New(fetch.Config{}).Fetch(t.Context(), ref, nil, t.TempDir(), io.Discard)
	if err != nil || len(img.Env) != 1 || asked.Load() <= 2 {
		t.Errorf("%v, %v after %d requests", img, err, asked.Load())
	}
}

// A pull that is cancelled in the middle of a layer ends at once.
func TestCancelledPull(t *testing.T) {
	asked := make(chan struct{})
	stall := func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			answer := httptest.NewRecorder()
			next.ServeHTTP(answer, r)
			if answer.Body.Len() < 1<<20 {
				maps.Copy(w.Header(), answer.Header())
				w.WriteHeader(answer.Code)
				_, _ = w.Write(answer.Body.Bytes()) // the client notices the missing bytes
				return
			}
			w.Header().Set("Content-Length", strconv.Itoa(answer.Body.Len()))
			_, _ = w.Write(answer.Body.Bytes()[:1<<19])
			_ = http.NewResponseController(w).Flush()
			close(asked)
			<-r.Context().Done()
		})
	}
	noise := make([]byte, 4<<20)
	if _, err := rand.Read(noise); err != nil {
		t.Fatal(err)
	}
	ref := serve(t, "a:v1", fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("noise", string(noise), 0o644)}), stall) + "/a:v1"
	ctx, cancel := context.WithCancelCause(t.Context())
	stopped := errors.New("stopped")
	go func() {
		<-asked
		cancel(stopped)
	}()
	if _, err := fetch.New(fetch.Config{}).Fetch(ctx, ref, nil, t.TempDir(), io.Discard); !errors.Is(err, stopped) {
		t.Errorf("%v", err)
	}
}

func TestWrongReferences(t *testing.T) {
	host := serve(t, "a:v1", fetchtest.Image(t, nil), nil)
	file := filepath.Join(t.TempDir(), "x.tar")
	testenv.Must(t, os.WriteFile(file, []byte("x"), 0o644))
	for ref, says := range map[string]string{
		"docker-archive:/etc/passwd": "only `weir obuilder build` can read",
		"oci:./x":                    "only `weir obuilder build` can read",
		"UPPER":                      "image reference UPPER",
		host + "/b:v1":               "does not exist in its registry",
		host + "/a@sha256:" + strings.Repeat("0", 64): "does not exist in its registry",
	} {
		_, err := fetch.New(fetch.Config{}).Fetch(t.Context(), ref, nil, t.TempDir(), io.Discard)
		if _, ok := errors.AsType[*jobfault.Failure](err); !ok || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", ref, err)
		}
	}
	for _, ref := range []string{"docker-archive:" + file, "docker-archive:" + file + "x", "oci:" + filepath.Dir(file)} {
		_, err := fetch.New(fetch.Config{Local: true}).Fetch(t.Context(), ref, nil, t.TempDir(), io.Discard)
		if _, ok := errors.AsType[*jobfault.Failure](err); !ok {
			t.Errorf("%s: %v", ref, err)
		}
	}
	for _, text := range []string{"", "x", "x=y", "x=ftp://y", "=http://y", "x=http://y/z?a", "x=http://ann:hunter2@y"} {
		if m, err := fetch.ParseMirror(text); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("mirror %q is %v, %v", text, m, err)
		}
	}
}
