package web

import (
	"context"
	"crypto/subtle"
	"net/http"
	"net/url"
	"strings"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// StartURL returns the one-time link with which the local user signs in.
func (s *Server) StartURL(address string) string {
	return "http://" + address + "/start?once=" + s.sessions.startToken
}

func (s *Server) serveStartLink(w http.ResponseWriter, r *http.Request) {
	p := s.sessions
	p.mu.Lock()
	ok := p.startToken != "" && subtle.ConstantTimeCompare([]byte(p.startToken), []byte(r.URL.Query().Get("once"))) == 1
	if ok {
		p.startToken = ""
	}
	p.mu.Unlock()
	if ok {
		p.startSession(w, p.base)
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
	next := ""
	if r.Method == http.MethodGet && r.URL.Path != "/" && r.URL.Path != "/start" {
		next = "?next=" + url.QueryEscape(r.URL.RequestURI())
	}
	http.Redirect(w, r, s.root+"/sign-in"+next, http.StatusSeeOther)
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
	d := signInData{Next: r.PostFormValue("next")}
	a, err := s.sessions.acquireConn(r.PostFormValue("capability"))
	if err == nil {
		defer s.sessions.releaseConn(a)
		_, err = queryOrStale(r.Context(), a, "members", func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListMembersReply, error) {
			return cl.Members().ListMembers(ctx, &pb.ListMembersRequest{Stale: stale}) // the leader knows every capability
		})
	}
	if err != nil {
		d.Error = strings.TrimPrefix(client.Message(err), errBadRequest.Error()+"\n")
		code, _ := classifyError(err)
		s.showSignIn(w, r, code, d)
		return
	}
	a.eventFeed() // start the feed now, so that the first page has charts
	s.sessions.startSession(w, a)
	http.Redirect(w, r, s.root+localPath(strings.TrimPrefix(d.Next, s.root)), http.StatusSeeOther)
}

// localPath returns next if it is a path on this site, and "/" otherwise. This prevents open redirects.
func localPath(next string) string {
	u, err := url.Parse(next)
	if err != nil || u.Host != "" || u.Scheme != "" || !strings.HasPrefix(next, "/") || strings.HasPrefix(next, "//") || strings.ContainsAny(next, "\\\r\n\t") {
		return "/"
	}
	return next
}

func (s *Server) signOut(w http.ResponseWriter, r *http.Request) {
	if v := s.sessions.sessionViewer(r); v != nil {
		defer v.release()
		if v.hasValidCSRFToken(r) {
			c, _ := r.Cookie(cookieName) // sessionViewer found it
			s.sessions.mu.Lock()
			s.sessions.endSession(s.sessions.byID[c.Value])
			s.sessions.mu.Unlock()
			http.SetCookie(w, s.sessions.sessionCookie("", -1))
		}
	}
	http.Redirect(w, r, s.root+"/sign-in", http.StatusSeeOther)
}
