package web

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

const (
	cookieName         = "weir-session"
	maxSessions        = 1000           // beyond this, the least recently used session is ended
	sessionIdleTimeout = 12 * time.Hour // since its last request
	connIdleTimeout    = 5 * time.Minute
)

// sessionStore identifies viewers, and holds their sessions and their connections to the cluster.
type sessionStore struct {
	options Options
	logs    *logview.Logs
	base    *connection // uses the capability of weir web itself
	// cookiePath hides the session cookie from other applications on the same host.
	cookiePath string

	mu         sync.Mutex
	startToken string // the token in the link from StartURL; empty once used
	byID       map[string]*session
	conns      map[string]*connection // by token hash
}

// session is the state of a signed-in user.
type session struct {
	id, csrf string
	conn     *connection
	lastUsed time.Time
	flash    string // result of the last action, to be shown once
}

// viewer is the sender of a request.
type viewer struct {
	*connection
	Name       string // display name; may be empty
	CanChange  bool   // may request changes; the cluster decides whether to allow them
	CSRF       string
	HasSession bool // is signed in, and so can sign out
	session    *session
	streams    streamQuota
	release    func()
}

// Kind returns the kind that the capability claims to be, or "" if it names none.
func (v *viewer) Kind() string { return v.kind }

// CanOperate reports whether to offer the controls for pools and workers. The cluster makes the real check.
func (v *viewer) CanOperate() bool {
	return v != nil && v.CanChange && (v.kind == "" || v.kind == "admin" || v.kind == "operator")
}

// CanSubmit reports whether to offer cancelling and rerunning jobs. The cluster makes the real check.
func (v *viewer) CanSubmit() bool {
	return v != nil && v.CanChange && (v.CanOperate() || v.kind == "submit")
}

func newSessionStore(o Options, cookiePath string, logs *logview.Logs) (*sessionStore, error) {
	p := &sessionStore{options: o, cookiePath: cookiePath, logs: logs, byID: map[string]*session{}, conns: map[string]*connection{}}
	var err error
	p.base, err = p.dialCluster(o.Capability)
	if o.BaseURL == "" {
		p.startToken = rand.Text()
	}
	return p, err
}

func (p *sessionStore) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.conns {
		a.close()
	}
	p.base.close()
}

func (p *sessionStore) dialCluster(c capability.Capability) (*connection, error) {
	cl, err := client.New(c, client.Options{Agent: p.options.Agent, Proxy: p.options.HTTPProxy})
	if err != nil {
		return nil, err
	}
	return newConnection(cl, c.Param(capability.ParamKind)), nil
}

// identifyViewer returns the sender of a request, or nil if they must sign in first.
func (p *sessionStore) identifyViewer(r *http.Request) (*viewer, error) {
	text, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	// An authenticating proxy may pass on its own token, which is not meant for weir.
	foreign := p.options.BaseURL != "" && p.isProxy(remoteAddr(r)) && !strings.Contains(text, "weir:")
	if ok && !foreign {
		a, err := p.acquireConn(text)
		if err != nil {
			return nil, err
		}
		return &viewer{connection: a, streams: streamQuota{fmt.Sprintf("%p", a), maxStreamsPerViewer}, release: func() { p.releaseConn(a) }}, nil
	}
	if v := p.sessionViewer(r); v != nil {
		return v, nil
	}
	o := p.options
	if o.BaseURL == "" {
		return nil, nil
	}
	if name := r.Header.Get(o.UserHeader); o.UserHeader != "" && p.isProxy(remoteAddr(r)) && name != "" {
		return &viewer{connection: p.base, Name: name, streams: streamQuota{"user " + name, maxStreamsPerViewer}, release: func() {}}, nil
	}
	if o.Public {
		return &viewer{connection: p.base, streams: streamQuota{"from " + p.clientIP(r), maxStreamsPerAddress}, release: func() {}}, nil
	}
	return nil, nil
}

func (p *sessionStore) isProxy(a netip.Addr) bool {
	return slices.ContainsFunc(p.options.Proxies, func(n netip.Prefix) bool { return n.Contains(a) })
}

// clientIP returns the visitor's address. Each proxy appends its caller to X-Forwarded-For, so only the
// entries added by trusted proxies count; the visitor may have forged the earlier ones.
func (p *sessionStore) clientIP(r *http.Request) string {
	from := remoteAddr(r)
	for _, text := range slices.Backward(strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")) {
		caller, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil || !p.isProxy(from) {
			break
		}
		from = caller.Unmap()
	}
	if from.Is6() { // one machine can use any address in its /64
		return netip.PrefixFrom(from, 64).Masked().String()
	}
	return from.String()
}

func remoteAddr(r *http.Request) netip.Addr {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	a, _ := netip.ParseAddr(host) // the zero address is in no network
	return a.Unmap()
}

func (p *sessionStore) sessionViewer(r *http.Request) *viewer {
	c, err := r.Cookie(cookieName)
	if err != nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.byID[c.Value]
	if s == nil {
		return nil
	}
	if s.lastUsed = time.Now(); s.conn != p.base {
		s.conn.refs++
	}
	return &viewer{connection: s.conn, Name: s.conn.name, CanChange: true, CSRF: s.csrf, HasSession: true, session: s, streams: streamQuota{s.id, maxStreamsPerViewer}, release: func() { p.releaseConn(s.conn) }}
}

// setFlash stores a notice to show on the viewer's next page.
func (p *sessionStore) setFlash(v *viewer, notice string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v.session.flash = notice
}

// popFlash returns the stored notice and clears it.
func (p *sessionStore) popFlash(v *viewer) string {
	if v == nil || v.session == nil {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	notice := v.session.flash
	v.session.flash = ""
	return notice
}

// hasValidCSRFToken reports whether the submitted form was rendered for this viewer's session.
func (v *viewer) hasValidCSRFToken(r *http.Request) bool {
	return v.CanChange && subtle.ConstantTimeCompare([]byte(v.CSRF), []byte(r.PostFormValue("csrf"))) == 1
}

// acquireConn returns the connection for a capability that a user sent; releaseConn releases it. Only the
// capability's token is used. The addresses are this process's own, so that users cannot make it dial other
// hosts.
func (p *sessionStore) acquireConn(text string) (*connection, error) {
	given, err := capability.Parse(strings.TrimSpace(text))
	if err != nil {
		return nil, errors.Join(errBadRequest, err)
	}
	name := given.Token().Hash()
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.conns[name]
	if a == nil {
		own := p.options.Capability
		c, err := capability.New(given.Token(), own.Addrs(), own.Pins())
		if err != nil {
			return nil, err
		}
		if a, err = p.dialCluster(c); err != nil {
			return nil, err
		}
		a.kind, a.name = given.Param(capability.ParamKind), shortName(given)
		p.conns[name] = a
	}
	a.refs++
	return a, nil
}

// shortName returns a label that shows users which capability they signed in with.
func shortName(c capability.Capability) string {
	kind, pool := c.Param(capability.ParamKind), c.Param(capability.ParamPool)
	switch {
	case kind == "":
		return "capability"
	case pool == "":
		return kind
	}
	return kind + ", pool " + pool
}

func (p *sessionStore) releaseConn(a *connection) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a != p.base {
		a.refs--
		a.releasedAt = time.Now()
	}
}

// startSession creates a session and sets its cookie.
func (p *sessionStore) startSession(w http.ResponseWriter, a *connection) {
	s := &session{id: rand.Text() + rand.Text(), csrf: rand.Text(), conn: a, lastUsed: time.Now()}
	p.mu.Lock()
	if a != p.base {
		a.refs++ // until the session ends
	}
	p.byID[s.id] = s
	if len(p.byID) > maxSessions {
		oldest := s
		for _, other := range p.byID {
			if other.lastUsed.Before(oldest.lastUsed) {
				oldest = other
			}
		}
		p.endSession(oldest)
	}
	p.mu.Unlock()
	http.SetCookie(w, p.sessionCookie(s.id, int(sessionIdleTimeout.Seconds())))
}

func (p *sessionStore) sessionCookie(value string, age int) *http.Cookie {
	return &http.Cookie{
		Name: cookieName, Value: value, Path: p.cookiePath, MaxAge: age, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: strings.HasPrefix(p.options.BaseURL, "https:"),
	}
}

func (p *sessionStore) endSession(s *session) {
	if s == nil {
		return
	}
	delete(p.byID, s.id)
	if s.conn != p.base {
		s.conn.refs--
		s.conn.releasedAt = time.Now()
	}
}

// runExpiry removes idle sessions and connections every minute until ctx ends.
func (p *sessionStore) runExpiry(ctx context.Context) {
	ticker := time.NewTicker(time.Minute)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			p.expireIdle(now)
		}
	}
}

func (p *sessionStore) expireIdle(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.byID {
		if now.Sub(s.lastUsed) > sessionIdleTimeout {
			p.endSession(s)
		}
	}
	for name, a := range p.conns {
		if a.refs == 0 && now.Sub(a.releasedAt) > connIdleTimeout {
			delete(p.conns, name)
			p.logs.Forget(a.client)
			a.close()
		}
	}
}
