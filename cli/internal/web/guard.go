package web

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Limits on form submissions.
const (
	formReadTimeout = 20 * time.Second
	maxFormBytes    = 64 << 10
)

// contentSecurityPolicy lets a page load only this site's files and submit forms only to this site. It
// forbids inline scripts, and scripts cannot create elements from HTML strings.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"form-action 'self'; " +
	"base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// guardRequests is the outermost handler. It sets the security headers, and rejects cross-origin requests and
// requests addressed to another host.
func (s *Server) guardRequests(next http.Handler) http.Handler {
	cross := http.NewCrossOriginProtection()
	if s.origin != nil { // a proxy may change the Host
		_ = cross.AddTrustedOrigin(originOf(s.origin)) // cannot fail: New has validated the URL
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		switch {
		case !s.isValidHost(r):
			refusal := "weir: this page is not served under the name " + sanitizeHost(r.Host) + "; use " + s.hostAdvice()
			http.Error(w, refusal, http.StatusMisdirectedRequest)
		case cross.Check(r) != nil || !s.isSameOrigin(r):
			http.Error(w, "weir: the request was refused because it came from another site", http.StatusForbidden)
		case s.root != "" && r.URL.Path == s.root:
			http.Redirect(w, r, s.root+"/", http.StatusFound)
		default:
			if r.Method == http.MethodPost { // a form; its body must arrive in time
				// cannot fail: a real connection supports deadlines
				_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(formReadTimeout))
				r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
			}
			next.ServeHTTP(w, r)
		}
	})
}

var errLargeForm = fmt.Errorf("a form may have at most %d KiB", maxFormBytes>>10)

// parseForm reads a submitted form, so that a form that is cut off is not taken for an empty one.
func parseForm(r *http.Request) error {
	err := r.ParseForm()
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return errLargeForm
	}
	if err != nil {
		return fmt.Errorf("%w: the form cannot be read: send it again", errBadRequest)
	}
	return nil
}

// isValidHost reports whether the Host header names this site. This prevents DNS rebinding, where another
// site points its own name at this server. The port is ignored: it does not matter for that attack, and
// proxies often drop it. A proxy may also send the IP address that it dialled, as nginx does by default; that
// is safe because no other site can have it as its name.
func (s *Server) isValidHost(r *http.Request) bool {
	if s.origin == nil {
		return isLoopback(r.Host)
	}
	host := hostName(r.Host)
	byAddress := isLoopback(r.Host) || net.ParseIP(host) != nil
	if strings.EqualFold(host, s.origin.Hostname()) || (byAddress && s.sessions.isProxy(remoteAddr(r))) {
		return true
	}
	return r.URL.Path == "/healthz" || r.URL.Path == "//healthz" || r.URL.Path == s.root+"/healthz"
}

// stripRoot removes the path of the base URL from requests, unless the proxy has done so already.
func (s *Server) stripRoot(next http.Handler) http.Handler {
	strip := http.StripPrefix(s.root, next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasPrefix(r.URL.Path, s.root+"/"):
			strip.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, "//"): // the proxy has replaced "/root" with "/"
			http.StripPrefix("/", next).ServeHTTP(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// originOf returns a URL's origin as browsers send it: in lower case, without a default port.
func originOf(u *url.URL) string {
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	return u.Scheme + "://" + strings.TrimSuffix(strings.ToLower(u.Host), defaultPort)
}

// isSameOrigin reports whether the Origin header is absent or names this site. It applies to reads too.
func (s *Server) isSameOrigin(r *http.Request) bool {
	from := r.Header.Get("Origin")
	if from == "" {
		return true
	}
	u, err := url.Parse(from)
	if err != nil {
		return false
	}
	if s.origin != nil {
		return originOf(u) == originOf(s.origin)
	}
	return u.Host == r.Host
}

// hostAdvice completes the error for a wrong Host header with the name to use.
func (s *Server) hostAdvice() string {
	if s.origin == nil {
		return "127.0.0.1 or localhost"
	}
	return s.origin.String() + ". A proxy must pass on the Host header"
}

func hostName(hostport string) string { return (&url.URL{Host: hostport}).Hostname() }

func isLoopback(hostport string) bool {
	host := hostName(hostport)
	ip := net.ParseIP(host)
	return strings.EqualFold(host, "localhost") || (ip != nil && ip.IsLoopback())
}

// sanitizeHost truncates an untrusted Host header and replaces its unprintable characters.
func sanitizeHost(text string) string {
	text = strings.Map(func(r rune) rune {
		if r > ' ' && r < 0x7f {
			return r
		}
		return '?'
	}, text)
	return text[:min(len(text), 100)]
}
