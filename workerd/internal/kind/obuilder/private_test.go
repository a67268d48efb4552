//go:build linux

package obuilder_test

import (
	"bytes"
	"io"
	"io/fs"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// Only a build with a login for a private image gets it, even from the cache. The cached image, and the
// steps on it, cannot be used to bypass the registry.
func TestPrivateImages(t *testing.T) {
	b := newFixture(t, "overlay")
	image := enginetest.ServePrivate(t)
	as := func(user, password string) obuilder.Request {
		t.Helper()
		r := obuilder.Request{Spec: b.parse("((from " + image + ") (shell /bin/sh -c) (run (shell \"echo ran\")))")}
		if user != "" {
			var err error
			if r.Logins, err = logins.Of(map[string][]byte{logins.Secret: enginetest.DockerConfig(image, user, password)}); err != nil {
				t.Fatal(err)
			}
		}
		return r
	}
	const refused = "the registry denied access"
	b.mustFail(as("", ""), refused)
	if _, log := b.build(as(enginetest.Ann, enginetest.AnnPassword)); !strings.Contains(log, "\nran\n---> saved as ") {
		t.Errorf("the log is\n%s", log)
	}
	if _, log := b.build(as(enginetest.Ann, enginetest.AnnPassword)); strings.Contains(log, "saved as") || !strings.Contains(log, "\nran\n---> using ") {
		t.Errorf("the second log is\n%s", log)
	}
	b.mustFail(as("", ""), refused)
	b.mustFail(as(enginetest.Bob, enginetest.BobPassword), refused)
	b.mustFail(as(enginetest.Ann, "hunter2-guessed"), refused)
	checkNoFileContains(t, b.root, "hunter2")
}

func TestStoredImageNeedsTheJobsOwnAccess(t *testing.T) {
	b := newFixture(t, "overlay")
	var oldDigest atomic.Value // which the registry has deleted
	var manifestReads atomic.Int32
	real := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		isRead := r.Method == http.MethodGet && r.URL.Path != "/v2/"
		if isRead && strings.Contains(r.URL.Path, "/manifests/") {
			manifestReads.Add(1)
		}
		switch digest := path.Base(r.URL.Path); {
		case user == "":
			w.Header().Set("WWW-Authenticate", `Basic realm="private"`)
			w.WriteHeader(http.StatusUnauthorized)
		case isRead && (user == "only-head" || user == "all-but-"+strings.TrimPrefix(digest, "sha256:")):
			w.WriteHeader(http.StatusForbidden)
		case digest == oldDigest.Load():
			w.WriteHeader(http.StatusNotFound)
		default:
			real.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	image := strings.TrimPrefix(server.URL, "http://") + "/team/app:v1"
	push := func(content string) *v1.Manifest {
		layers, _ := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("secret", content, 0o644)}).Layers()
		img, _ := mutate.AppendLayers(enginetest.Busybox(t), layers...)
		ref, _ := name.ParseReference(image)
		testenv.Must(t, remote.Write(ref, img, remote.WithAuth(&authn.Basic{Username: "owner", Password: "password"})))
		manifest, _ := img.Manifest()
		return manifest
	}
	as := func(user string) obuilder.Request {
		own, _ := logins.Of(map[string][]byte{logins.Secret: enginetest.DockerConfig(image, user, "password")})
		return obuilder.Request{Logins: own, Spec: b.parse("((from " + image + `) (shell /bin/sh -c) (run (shell "cat /secret")))`)}
	}

	manifest := push("old secret\n")
	_, first := b.build(as("ann"))
	b.mustFail(as("only-head"), "denied access to the job's login")
	b.mustFail(as("all-but-"+manifest.Layers[len(manifest.Layers)-1].Digest.Hex), "denied access")
	manifestReads.Store(0)
	for _, user := range []string{"ann", "bob", "bob"} {
		if _, output := b.build(as(user)); strings.Contains(output, "saved as") {
			t.Errorf("%s does not share the results:\n%s", user, output)
		}
	}
	if n := manifestReads.Load(); n != 1 {
		t.Errorf("%d requests count as pulls, want one for the new login", n)
	}

	push("new secret\n")
	oldDigest.Store(regexp.MustCompile(`sha256:\w+`).FindString(first))
	if _, output := b.build(as("carl")); !strings.Contains(output, "new secret") || strings.Contains(output, "old secret") {
		t.Errorf("after the old image was deleted, the log is\n%s", output)
	}
}

// checkNoFileContains checks that no file contains a text.
func checkNoFileContains(t *testing.T, dir, text string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(text)) {
			t.Errorf("%q is in %s", text, path)
		}
		return err
	})
	testenv.Must(t, err)
}
