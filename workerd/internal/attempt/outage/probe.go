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
	"time"
)

// probeTimeout is how long a service may take to answer.
const probeTimeout = 10 * time.Second

// ProbeHTTP requests a page from a service, without credentials, through the environment's proxy. It
// returns nil if the service answers, even if the page is missing or forbidden, and an *Error if the
// service is unreachable or reports that it is unavailable. An untrusted certificate gives a plain
// error, because waiting does not help.
func ProbeHTTP(ctx context.Context, service, page string) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, page, nil)
	if err != nil {
		return fmt.Errorf("ask %s: %w", service, err)
	}
	client := http.Client{
		Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: CheckProxyLogin, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	answer, err := client.Do(r)
	if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
		return fmt.Errorf("ask %s: %w", service, err)
	}
	if err != nil {
		return &Error{Service: service, Err: err}
	}
	answer.Body.Close()
	switch code := answer.StatusCode; {
	case code >= 500, code == http.StatusTooManyRequests, code == http.StatusRequestTimeout:
		return &Error{Service: service, Err: fmt.Errorf("it answered %s", answer.Status)}
	}
	return nil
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
