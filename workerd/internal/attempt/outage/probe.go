package outage

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

// probeTimeout is how long a service may take to answer.
const probeTimeout = 10 * time.Second

// ProbeHTTP requests a page from a service, without credentials, through the environment's proxy. It
// returns nil if the service answers, even if the page is missing or forbidden, and an *Error if the
// service is unreachable or reports that it is unavailable. An untrusted certificate gives a plain
// error, because waiting does not help.
func ProbeHTTP(ctx context.Context, service, page string) error {
	r, err := http.NewRequest(http.MethodGet, page, nil)
	if err != nil {
		return fmt.Errorf("ask %s: %w", service, err)
	}
	answer, err := sendProbe(ctx, r, nil)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return fmt.Errorf("ask %s: %w", service, err)
	}
	if err != nil {
		return &Error{Service: service, Err: err}
	}
	switch code := answer.StatusCode; {
	case code >= 500, code == http.StatusTooManyRequests, code == http.StatusRequestTimeout:
		return &Error{Service: service, Err: fmt.Errorf("it answered %s", answer.Status)}
	}
	return nil
}

// NeedsCertificate reports whether a server asks for a client certificate, and refuses a request without one:
// with a TLS alert or, as nginx does, with the status 400.
func NeedsCertificate(ctx context.Context, page string) bool {
	r, err := http.NewRequest(http.MethodGet, page, nil)
	if err != nil {
		return false
	}
	var hasAsked atomic.Bool
	answer, err := sendProbe(ctx, r, &tls.Config{
		InsecureSkipVerify: true, // Only git may know the server's CA. The request has no secret, and its answer no data.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			hasAsked.Store(true)
			return new(tls.Certificate), nil
		},
	})
	if err == nil {
		return hasAsked.Load() && answer.StatusCode == http.StatusBadRequest
	}
	alert, ok := errors.AsType[*net.OpError](err)
	return hasAsked.Load() && ok && alert.Op == "remote error"
}

// sendProbe returns the answer to a request, without its body. It follows no redirect.
func sendProbe(ctx context.Context, r *http.Request, security *tls.Config) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	client := http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: CheckProxyLogin, DisableKeepAlives: true, TLSClientConfig: security,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	answer, err := client.Do(r.WithContext(ctx))
	if err == nil {
		answer.Body.Close()
	}
	return answer, err
}

// ProbeTCP connects to a service that does not speak HTTP. If its protocol begins with a greeting, ProbeTCP
// waits for it, because a load balancer accepts connections even if its servers are down.
func ProbeTCP(ctx context.Context, service, address, greeting string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return &Error{Service: service, Err: err}
	}
	defer conn.Close()
	if greeting == "" {
		return nil
	}
	deadline, _ := ctx.Deadline()
	err = conn.SetReadDeadline(deadline)
	lines := bufio.NewScanner(conn)
	for err == nil && lines.Scan() { // SSH allows other lines before the greeting
		if strings.HasPrefix(lines.Text(), greeting) {
			return nil
		}
	}
	if err := lines.Err(); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return &Error{Service: service, Err: fmt.Errorf("read the greeting of %s: %w", address, err)}
	}
	return &Error{Service: service, Err: fmt.Errorf("it accepts connections to %s, but sends nothing", address)}
}
