package web

import (
	"crypto/subtle"
	"errors"
	"net/http"
	"net/url"
	"strings"
)

// StartURL returns the one-time link with which the local user signs in.
func (s *Server) StartURL(address string) string {
	return "http://" + address + "/start?once=" + s.sessions.startToken
}

func (s *Server) serveStartLink(w http.ResponseWriter, r *http.Request) {
	p := s.sessions
	p.mu.Lock()
	ok := p.startToken != "" && subtle.ConstantTimeCompare([]byte(p.startToken), []byte(r.URL.Query().Get("once"))) == 1
	if ok && !s.options.ReusableLink {
		p.startToken = ""
	}
	p.mu.Unlock()
	if ok {
		p.startSession(w, r, p.base)
	} else if v := p.sessionViewer(r); v != nil {
		v.release()
	} else {
		s.askToSignIn(w, r)
		return
	}
	http.Redirect(w, r, s.root+"/", http.StatusSeeOther)
}

// askToSignIn redirects browsers to the sign-in form, and tells other clients which header to send.
func (s *Server) askToSignIn(w http.ResponseWriter, r *http.Request) {
	if !wantsPage(r) {
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, "weir: sign in first, or send a capability in the header \"Authorization: Bearer weir://...\"", http.StatusUnauthorized)
		return
	}
	next := returnPath(r)
	if next != "" {
		next = "?next=" + url.QueryEscape(next)
	}
	http.Redirect(w, r, s.root+"/sign-in"+next, http.StatusSeeOther)
}

// returnPath returns the page to show after a sign-in, or "" for the overview.
func returnPath(r *http.Request) string {
	if r.Method != http.MethodGet {
		return pathAfterLostCancellation(r)
	}
	if r.URL.Path == "/" || r.URL.Path == "/start" {
		return ""
	}
	return r.URL.RequestURI()
}

// signInData is the data of the sign-in form.
type signInData struct {
	Next, Error string
	LocalOnly   bool // only this machine is served
}

func (s *Server) signInPage(w http.ResponseWriter, r *http.Request) {
	s.showSignIn(w, r, http.StatusOK, signInData{Next: r.URL.Query().Get("next")})
}

func (s *Server) showSignIn(w http.ResponseWriter, r *http.Request, code int, d signInData) {
	d.LocalOnly = s.origin == nil
	if err := s.renderPage(w, r, nil, code, &page{view: "sign-in", Title: "Sign in", Command: "weir cap create", Data: d}); err != nil {
		http.Error(w, "weir: the page cannot be shown", http.StatusInternalServerError)
	}
}

// signIn starts a session if the cluster accepts the submitted capability.
func (s *Server) signIn(w http.ResponseWriter, r *http.Request) {
	var a *connection
	err := parseForm(r)
	d := signInData{Next: r.PostFormValue("next")}
	if err == nil {
		a, err = s.sessions.acquireVerifiedConn(r.Context(), r.PostFormValue("capability"))
	}
	if err == nil {
		defer s.sessions.releaseConn(a)
		_, err = listPools(r.Context(), a) // the capability may have been revoked since it was verified
	}
	if err != nil {
		d.Error = (*viewer)(nil).describeError(err)
		if errors.Is(err, errLargeForm) {
			d.Error = "That is too long for a capability. Paste only the line that begins with weir://."
		}
		code, _ := classifyError(err)
		s.showSignIn(w, r, code, d)
		return
	}
	a.eventFeed() // start the feed now, so that the first page has charts
	s.sessions.startSession(w, r, a)
	http.Redirect(w, r, s.root+localPath(strings.TrimPrefix(d.Next, s.root)), http.StatusSeeOther)
}

// localPath returns next if it is a path on this site, and "/" otherwise. This prevents open redirects.
func localPath(next string) string {
	u, err := url.Parse(next)
	if err != nil || u.Host != "" || u.Scheme != "" {
		return "/"
	}
	mayNameHost := strings.HasPrefix(next, "//") || strings.ContainsAny(next, "\\\r\n\t") // as browsers read it
	if !strings.HasPrefix(next, "/") || mayNameHost {
		return "/"
	}
	return next
}

// signOut ends the browser's sign-in, even if the form is from a tab that was opened before it. So the form
// has no CSRF token; guardRequests refuses the forms of other sites.
func (s *Server) signOut(w http.ResponseWriter, r *http.Request) {
	s.sessions.endSession(w, r)
	http.Redirect(w, r, s.root+"/sign-in", http.StatusSeeOther)
}
