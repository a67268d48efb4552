//go:build linux

package fetch

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// A registry may redirect to any host name. It may redirect to a private IP address only if that is
// its own, or the operator allows the address.

const (
	maxRedirects   = 10
	redirectAdvice = "if it keeps its files there, give that address to --allow-redirect-to"
)

var (
	errTooManyRedirects = errors.New("the registry redirects too many times")
	errOwnNetwork       = errors.New("which is an address of the worker's own network")
)

// ParseRedirectTargets parses the values of --allow-redirect-to: IP addresses, and ranges of them.
func ParseRedirectTargets(texts []string) (targets []netip.Prefix, err error) {
	for _, text := range texts {
		target, err := netip.ParsePrefix(text)
		if ip, notIP := netip.ParseAddr(text); notIP == nil {
			target, err = ip.Prefix(ip.BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf(
				"--allow-redirect-to %q: give an IP address or a range, such as 10.0.0.7 or 10.0.0.0/24; "+
					"host names need no permission", text)
		}
		targets = append(targets, target)
	}
	return targets, nil
}

// redirectTransport follows redirects to allowed private addresses itself, because
// go-containerregistry's client refuses all private addresses and has no setting to change that.
type redirectTransport struct {
	next    http.RoundTripper
	allowed []netip.Prefix
}

func (t redirectTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	first := r
	for range maxRedirects {
		answer, err := t.next.RoundTrip(r)
		isRedirect := err == nil && answer.StatusCode/100 == 3
		isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
		if !isRedirect || !isRead {
			return answer, err
		}
		target, err := answer.Location()
		if err != nil {
			return answer, nil // the HTTP client reports the bad Location
		}
		if host := target.Hostname(); host == first.URL.Hostname() || !t.isAllowed(host) {
			// Make the Location absolute. The client has not seen our redirects, so it would
			// resolve a relative one against the wrong URL.
			answer.Header.Set("Location", target.String())
			return answer, nil
		}
		_ = answer.Body.Close() // a redirect's body is not needed
		r = r.Clone(r.Context())
		r.URL = target
		r.Host = ""
		r.Header.Del("Authorization") // the login is only for the registry
	}
	return nil, errTooManyRedirects
}

func (t redirectTransport) isAllowed(host string) bool {
	ip, err := netip.ParseAddr(host)
	return err == nil && slices.ContainsFunc(t.allowed, func(p netip.Prefix) bool { return p.Contains(ip.Unmap()) })
}

// checkRedirect refuses redirects to addresses that only this machine or its network can reach. It
// is for our own requests; go-containerregistry does the same for the requests that it makes.
func checkRedirect(next *http.Request, before []*http.Request) error {
	host := next.URL.Hostname()
	if len(before) >= maxRedirects {
		return errTooManyRedirects
	}
	ip, err := netip.ParseAddr(host)
	if err != nil || host == before[0].URL.Hostname() {
		return nil
	}
	ip = ip.Unmap()
	if ip.IsPrivate() || ip.IsLoopback() || ip.IsLinkLocalUnicast() || ip.IsUnspecified() {
		return fmt.Errorf("the registry redirects to %s, %w: %s", host, errOwnNetwork, redirectAdvice)
	}
	return nil
}

// isRefusedAddress reports whether the worker itself has refused to go where a registry has sent it.
// go-containerregistry's errors have no types.
func isRefusedAddress(err error) bool {
	return errors.Is(err, errOwnNetwork) || strings.Contains(err.Error(), "SSRF protection") || strings.Contains(err.Error(), "invalid realm")
}

// explainRefusedRedirect adds advice to go-containerregistry's refusal of a redirect. It matches
// the error's text, because that error has no type of its own.
func explainRefusedRedirect(err error) error {
	if err != nil && strings.Contains(err.Error(), "SSRF protection: redirect") {
		return fmt.Errorf("%w: %s", withoutURL(err), redirectAdvice)
	}
	return err
}
