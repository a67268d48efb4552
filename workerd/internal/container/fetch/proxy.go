package fetch

import (
	"net/http"

	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// newBaseTransport returns go-containerregistry's transport, with errors that name a proxy which refuses its login.
func newBaseTransport() http.RoundTripper {
	usual, ok := remote.DefaultTransport.(*http.Transport)
	if !ok || usual.Proxy == nil {
		return remote.DefaultTransport
	}
	own := usual.Clone()
	own.OnProxyConnectResponse = outage.CheckProxyLogin
	return proxyTransport{own}
}

// proxyTransport checks the proxy's answers to plain HTTP, which needs no tunnel.
type proxyTransport struct{ next *http.Transport }

func (t proxyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := t.next.RoundTrip(r)
	if err != nil || answer.StatusCode != http.StatusProxyAuthRequired {
		return answer, err
	}
	proxy, err := t.next.Proxy(r)
	if err != nil || proxy == nil {
		return answer, nil
	}
	_ = answer.Body.Close() // only the status matters
	return nil, outage.NewProxyLoginError(proxy)
}
