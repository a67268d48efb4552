//go:build linux

package web_test

import (
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/cli/internal/web"
	"github.com/weirbuild/weir/cli/internal/web/signins"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// testRestart checks that a sign-in survives a restart of weir web, but not a sign-out, a revoked
// capability or a change of the session key.
func testRestart(w *world, read capability.Capability) {
	file := filepath.Join(w.t.TempDir(), "key")
	start := func() string {
		keeper, err := signins.FromFile(file, "", site, func(err error) { w.t.Error(err) })
		w.must(err)
		at, _ := w.serve(web.Options{Capability: read, BaseURL: site, SignIns: keeper})
		return at
	}
	at := start()
	revoked, id := w.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	stays, leaves, loses := w.signIn(at, read), w.signIn(at, read), w.signIn(at, revoked)
	var cookie string
	for _, c := range leaves.http.Jar.Cookies(&url.URL{Scheme: "http", Host: "ci.example.org", Path: "/"}) {
		cookie = c.String()
	}
	check := func(who string, v *visitor, want int) {
		w.t.Helper()
		v.at = at
		if code, _, _ := v.request("/jobs", nil); code != want {
			w.t.Errorf("%s: status %d, want %d", who, code, want)
		}
	}
	withCopy := func() int {
		code, _, _ := w.newVisitor(at).request("/jobs", nil, func(r *http.Request) { r.Header.Set("Cookie", cookie) })
		return code
	}
	if code := withCopy(); code != http.StatusOK {
		w.t.Fatalf("a copy of the cookie: %d", code)
	}
	cookie = "weir-session=" + strings.SplitN(cookie, "=", 2)[1]
	leaves.request("/sign-out", url.Values{}, func(r *http.Request) { r.Header.Set("Origin", "http://ci.example.org:8080") })
	if code := withCopy(); code != http.StatusOK {
		w.t.Fatalf("a cookie with the name of 0.12.0, after another site has asked to sign out: %d", code)
	}
	leaves.request("/sign-out", url.Values{})
	_, err := w.admin.Admin().RevokeCapability(w.Context(), &pb.RevokeCapabilityRequest{Id: id})
	w.must(err)

	at = start()
	check("after a restart", stays, http.StatusOK)
	check("with a revoked capability", loses, http.StatusUnauthorized)
	check("once more with a revoked capability", loses, http.StatusSeeOther)
	if code := withCopy(); code != http.StatusSeeOther {
		w.t.Errorf("a copy of a signed-out cookie: %d", code)
	}
	w.must(os.Remove(file))
	at = start()
	check("with a new key", stays, http.StatusSeeOther)
}
