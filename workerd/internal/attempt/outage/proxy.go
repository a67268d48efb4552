package outage

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
)

// ProxyLoginError means that a proxy refuses the worker, because its login is wrong or missing.
type ProxyLoginError struct {
	Proxy string // host and port, never the login
}

func (e *ProxyLoginError) Error() string {
	return fmt.Sprintf("proxy %s refuses this worker's login: check the user and the password in the worker's proxy settings", e.Proxy)
}

// NewProxyLoginError returns the error for a proxy that Go's HTTP client has used.
func NewProxyLoginError(proxy *url.URL) *ProxyLoginError {
	switch {
	case proxy.Port() != "":
		return &ProxyLoginError{proxy.Host}
	case proxy.Scheme == "https":
		return &ProxyLoginError{proxy.Host + ":443"}
	}
	return &ProxyLoginError{proxy.Host + ":80"}
}

// CheckProxyLogin is an http.Transport's OnProxyConnectResponse. Go's own error does not mention the proxy.
func CheckProxyLogin(_ context.Context, proxy *url.URL, _ *http.Request, answer *http.Response) error {
	// Tinyproxy answers a wrong password with 401.
	if answer.StatusCode == http.StatusProxyAuthRequired || answer.StatusCode == http.StatusUnauthorized {
		return NewProxyLoginError(proxy)
	}
	return nil
}
