package web

import (
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// Limits on what a form may send.
const (
	formReadTimeout = 20 * time.Second
	maxFormBytes    = 64 << 10
)

// contentSecurityPolicy lets a page load only this site's own files, run no script that stands in a page, and
// send forms nowhere else. Scripts cannot make elements from text.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; " +
	"base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// guardRequests refuses requests that were meant for another site, and changes that another site asks
// for. It comes before everything else.
func (s *Server) guardRequests(next http.Handler) http.Handler {
	cross := http.NewCrossOriginProtection()
	if s.origin != nil { // a proxy may change the Host
		_ = cross.AddTrustedOrigin(originOf(s.origin)) // New has checked it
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
			http.Error(w, "weir: this page is not served under the name "+sanitizeHost(r.Host)+"; use "+s.hostAdvice(), http.StatusMisdirectedRequest)
		case cross.Check(r) != nil || !s.isSameOrigin(r):
			http.Error(w, "weir: another site has sent this request, so it was refused", http.StatusForbidden)
		case s.root != "" && r.URL.Path == s.root:
			http.Redirect(w, r, s.root+"/", http.StatusFound)
		default:
			if r.Method == http.MethodPost { // a form, of which the body must come in time
				_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(formReadTimeout)) // it is a connection
				r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
			}
			next.ServeHTTP(w, r)
		}
	})
}

// isValidHost reports whether a request names this site. That stops DNS rebinding, where another site
// points its own name here. The port does not matter for this, and proxies often drop it. A proxy
// may also send the address that it dialled, as nginx does by default: no site can own that.
func (s *Server) isValidHost(r *http.Request) bool {
	if s.origin == nil {
		return isLoopback(r.Host)
	}
	host := hostName(r.Host)
	byAddress := isLoopback(r.Host) || net.ParseIP(host) != nil
	return strings.EqualFold(host, s.origin.Hostname()) || byAddress && s.sessions.isProxy(remoteAddr(r)) ||
		strings.HasSuffix(r.URL.Path, "/healthz")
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

// originOf returns the origin of a URL as browsers write it: in lower case, without a default port.
func originOf(u *url.URL) string {
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
	return u.Scheme + "://" + strings.TrimSuffix(strings.ToLower(u.Host), defaultPort)
}

// isSameOrigin refuses every request that says that it comes from elsewhere, reads included.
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
	return strings.EqualFold(host, "localhost") || ip != nil && ip.IsLoopback()
}

// sanitizeHost shortens what a stranger sent.
func sanitizeHost(text string) string {
	text = strings.Map(func(r rune) rune {
		if r > ' ' && r < 0x7f {
			return r
		}
		return '?'
	}, text)
	return text[:min(len(text), 100)]
}
