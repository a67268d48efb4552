//go:build linux

package engine

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
)

// withholdLogin restarts the engine on a worker that has a login for the registry, and lends it to no job.
func (m *movingTag) withholdLogin() {
	m.config.Fetcher = fetch.New(fetch.Config{Keychain: m.makeLogin(), IsKeychainLimited: true})
	m.restartEngine()
}

func TestEarlierImageNeedsOneGrantIfALoginIsWithheld(t *testing.T) {
	m := newMovingTag(t)
	one := m.makeVersion("1")
	m.publishIndex(one)
	m.checkContainer(ImageRequest{}, one, "")
	stored, _ := m.engine.lastResolved(ComputeID("base", m.ref))

	m.config.Fetcher = fetch.New(fetch.Config{IsKeychainLimited: true}) // a worker without a login
	m.restartEngine()
	m.checkMethods(m.checkContainer(ImageRequest{}, one, ""), "HEAD")

	m.withholdLogin()
	m.failing, m.status = "/v2/base/", http.StatusUnauthorized
	for _, r := range []ImageRequest{{}, {KeptDigest: m.digestOf(one)}} {
		if _, log, err := m.prepareContainer(r); err == nil || !strings.Contains(err.Error(), "--registry-logins-for") {
			t.Errorf("the registry refuses the stored image, and the job gets %v; log:\n%s", err, log)
		}
	}

	m.failing = ""
	m.checkMethods(m.checkContainer(ImageRequest{}, one, ""), "HEAD GET")
	m.withholdLogin()
	m.checkMethods(m.checkContainer(ImageRequest{}, one, ""), "HEAD")
	if id, _ := m.engine.lastResolved(ComputeID("base", m.ref)); id != stored || len(m.engine.index.entries) != 1 {
		t.Error("the image was stored again")
	}
}

func TestImageFetchedWithoutLoginNeedsNoGrant(t *testing.T) {
	m := newMovingTag(t)
	one := m.makeVersion("1")
	m.pushManifest(one)
	m.withholdLogin()
	m.checkMethods(m.checkContainer(ImageRequest{}, one, ""), "GET")
	m.withholdLogin()
	m.failing, m.status = "/v2/", http.StatusServiceUnavailable
	_, _, err := m.prepareContainer(ImageRequest{})
	testenv.Must(t, err)
}
