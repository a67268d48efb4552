//go:build linux

package fetch_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

func useTransport(t *testing.T, transport http.RoundTripper) {
	was := remote.DefaultTransport
	t.Cleanup(func() { remote.DefaultTransport = was })
	remote.DefaultTransport = transport
}

func newWatch() *outage.Watch {
	return &outage.Watch{OnWait: func(string, bool) {}, OnMovable: func() {}}
}

// A pull through a forward proxy and nginx outlasts the trouble of either, at any of its requests.
func TestPullBehindProxies(t *testing.T) {
	testenv.NeedRoot(t)
	var afterRequest atomic.Pointer[func(*http.Request)]
	img := fetchtest.Image(t, nil, []fetchtest.Entry{fetchtest.File("a", "1", 0o644)})
	config, err := img.ConfigName()
	testenv.Must(t, err)
	nginx := fetchtest.StartNginx(t, serve(t, "a:v1", img, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if do := afterRequest.Load(); do != nil {
				(*do)(r)
			}
			next.ServeHTTP(w, r)
		})
	}))
	proxy := dialtest.StartProxy(t, "")
	trustCAs := func(cas *x509.CertPool) {
		useTransport(t, &http.Transport{
			Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: proxy.Address}), TLSClientConfig: &tls.Config{RootCAs: cas}, DisableKeepAlives: true,
		})
	}
	trustCAs(nginx.CAs)
	repository := "registry.weir.test:" + nginx.Port + "/a"
	pull := func(tag string) (waits int, lacksAccess bool, err error) {
		watch := newWatch()
		_, err = fetch.New(fetch.Config{}).Fetch(outage.WithWatch(t.Context(), watch), repository+":"+tag, nil, t.TempDir(),
			writerFunc(func(line []byte) (int, error) {
				waits++
				afterRequest.Store(nil)
				nginx.SetRouted(true)
				proxy.Status.Store(0)
				return len(line), nil
			}))
		return waits, watch.LacksAccess(), err
	}
	for name, begin := range map[string]func(){
		"nginx answers 404":     func() { nginx.SetRouted(false) },
		"the proxy answers 503": func() { proxy.Status.Store(http.StatusServiceUnavailable) },
	} {
		for _, lastGood := range []string{"", "/v2/", config.Hex} {
			beginLater := func(r *http.Request) {
				if strings.HasSuffix(r.URL.Path, lastGood) {
					begin()
				}
			}
			if afterRequest.Store(&beginLater); lastGood == "" {
				begin()
			}
			if waits, _, err := pull("v1"); err != nil || waits != 1 {
				t.Errorf("%s after the request %q: %d waits, %v", name, lastGood, waits, err)
			}
		}
	}
	if waits, lacksAccess, err := pull("missing"); waits > 0 || lacksAccess || !isFailure(err) {
		t.Errorf("a missing tag: %d waits, lacks access: %v, %v", waits, lacksAccess, err)
	}
	trustCAs(x509.NewCertPool())
	if waits, lacksAccess, err := pull("v1"); waits > 0 || !lacksAccess || isFailure(err) || !strings.Contains(err.Error(), "x509") {
		t.Errorf("an unknown CA: %d waits, lacks access: %v, %v", waits, lacksAccess, err)
	}
}

func isFailure(err error) bool {
	_, ok := errors.AsType[*jobfault.Failure](err)
	return ok
}

// fixedAnswers is a transport to a server whose /v2/ answers with ping, and all else with status and body.
type fixedAnswers struct {
	err          error
	ping, status int
	body         string
}

func (a fixedAnswers) RoundTrip(r *http.Request) (*http.Response, error) {
	if a.err != nil {
		return nil, a.err
	}
	answer := &http.Response{StatusCode: a.status, Body: io.NopCloser(strings.NewReader(a.body)), Request: r}
	if r.URL.Path == "/v2/" {
		answer.StatusCode = a.ping
	}
	return answer, nil
}

func TestWaitsForLastingTrouble(t *testing.T) {
	const typo, long = 15 * time.Second, 5 * time.Minute
	const coded = `{"errors":[{"code":"NAME_INVALID"}]}`
	for name, c := range map[string]struct {
		server       fixedAnswers
		fresh, known time.Duration // the waits, without and after an earlier pull
		isJobs       bool
	}{
		"denied":          {fixedAnswers{ping: 200, status: 403}, 0, 0, true},
		"a bare 404":      {fixedAnswers{ping: 200, status: 404}, 0, 0, true},
		"a coded refusal": {fixedAnswers{ping: 200, status: 400, body: coded}, 0, 0, false},
		"no route":        {fixedAnswers{ping: 404, status: 404}, time.Minute, time.Minute, true},
		"a gateway's 502": {fixedAnswers{ping: 502, status: 502}, long, long, false},
		"a dropped call":  {fixedAnswers{err: io.EOF}, long, long, false},
		"a bare 400":      {fixedAnswers{ping: 400, status: 400}, typo, long, false},
		"a web page":      {fixedAnswers{ping: 200, status: 200, body: "<html>"}, typo, long, false},
		"a proxy's words": {fixedAnswers{err: errors.New("Bad Gateway")}, typo, long, false},
		"no address":      {fixedAnswers{err: &net.DNSError{Name: "registry.example", IsNotFound: true}}, typo, long, true},
	} {
		useTransport(t, c.server)
		synctest.Test(t, func(t *testing.T) {
			history := &outage.History{Dir: t.TempDir()}
			for _, want := range []time.Duration{c.fresh, c.known} {
				began := time.Now()
				_, err := fetch.New(fetch.Config{Outages: outage.Waiter{History: history}}).Describe(t.Context(), "registry.example/a:v1", nil, io.Discard)
				if took := time.Since(began); took != want || err == nil || isFailure(err) != c.isJobs {
					t.Errorf("%s: after %v (want %v): %v", name, took, want, err)
				}
				testenv.Must(t, history.RecordSuccess("image registry.example/a"))
			}
		})
	}
}

func TestPullRecordsThatItsRepositoryHasWorked(t *testing.T) {
	host := serve(t, "a:v1", fetchtest.Image(t, nil), nil)
	history := &outage.History{Dir: t.TempDir()}
	c := fetch.Config{Outages: outage.Waiter{History: history}, Mirrors: []fetch.Mirror{{Registry: "127.0.0.1:1", Host: host, Plain: true}}}
	for repository, hasWorked := range map[string]bool{host + "/a": true, host + "/typo": false, "127.0.0.1:1/a": false} {
		_, err := fetch.New(c).Describe(t.Context(), repository+":v1", nil, io.Discard)
		if history.HasWorked("image "+repository) != hasWorked {
			t.Errorf("%s has worked: %v, after %v", repository, !hasWorked, err)
		}
	}
}

// A worker without internet waits for a mirror whose reverse proxy has lost its route.
func TestMirrorWithoutRoute(t *testing.T) {
	var isRouted atomic.Bool
	mirror := serve(t, "team/a:v1", fetchtest.Image(t, nil), func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !isRouted.Load() {
				http.NotFound(w, r)
				return
			}
			next.ServeHTTP(w, r)
		})
	})
	unnamed := strings.Repeat("x", 64) + ".invalid" // too long for DNS, so the lookup fails without a query
	f := fetch.New(fetch.Config{Mirrors: []fetch.Mirror{{Registry: unnamed, Host: mirror, Plain: true}}})
	_, err := f.Describe(t.Context(), unnamed+"/team/a:v1", nil, writerFunc(func(line []byte) (int, error) {
		if strings.Contains(string(line), "trying again") {
			isRouted.Store(true)
			if !strings.HasPrefix(string(line), "registry "+mirror) || !strings.Contains(string(line), "giving up in 1m0s") {
				t.Errorf("the log says %s", line)
			}
		}
		return len(line), nil
	}))
	testenv.Must(t, err)
}

func TestProxyThatRefusesItsLoginIsNamed(t *testing.T) {
	proxy := dialtest.StartProxy(t, "Basic another")
	useTransport(t, &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "http", User: url.UserPassword("robot", "sesame"), Host: proxy.Address})})
	f := fetch.New(fetch.Config{Outages: outage.Waiter{Limit: time.Millisecond}})
	for _, registry := range []string{"registry.example", "127.0.0.1:1"} { // the second is asked with plain HTTP too
		var log strings.Builder
		_, err := f.Describe(t.Context(), registry+"/a:v1", nil, &log)
		for _, text := range []string{log.String(), fmt.Sprint(err)} {
			showsLogin := strings.Contains(text, "robot") || strings.Contains(text, "sesame")
			if showsLogin || !strings.Contains(text, "proxy "+proxy.Address+" refuses this worker's login") {
				t.Errorf("%s: %q", registry, text)
			}
		}
	}
}
