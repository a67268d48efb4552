package web

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/cli/internal/web/signins"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

// A viewer signs in with a capability, and the site then calls the cluster with that capability. The sign-in
// is sealed into a cookie, which holds the capability's token. All viewers with the same token share one
// connection, which is closed when it has been idle for a while.
//
// Without a BaseURL, the site serves one local user, who signs in with a link and uses the capability of weir
// web itself. That cookie holds only the token's hash.

const (
	cookiePrefix        = "weir-session"
	maxLocalCookies     = 10
	cookieRenewInterval = 10 * time.Minute
	connIdleTimeout     = 5 * time.Minute
	maxFlashes          = 1000
)

// sessionStore identifies viewers, and holds their connections to the cluster. The sessions
// themselves are stored in the cookies.
type sessionStore struct {
	options Options
	logs    *logview.Logs
	base    *connection // uses the capability of weir web itself
	// cookiePath hides the session cookie from other applications on the same host.
	cookiePath string

	mu         sync.Mutex
	startToken string                 // the token in the link from StartURL; empty once used
	flashes    map[string]string      // by sign-in id: the result of its last action, to be shown once
	conns      map[string]*connection // by token hash
}

func newSessionStore(o Options, cookiePath string, logs *logview.Logs) (*sessionStore, error) {
	if o.SignIns == nil {
		o.SignIns = signins.InMemory(o.BaseURL)
	}
	p := &sessionStore{options: o, cookiePath: cookiePath, logs: logs, flashes: map[string]string{}, conns: map[string]*connection{}}
	var err error
	if p.base, err = p.dialCluster(o.Capability); err != nil {
		return nil, err
	}
	if h := claimedHolder(o.Capability); h.kind != "" {
		p.base.known.Store(&h)
	}
	if o.BaseURL == "" {
		p.startToken = rand.Text()
	}
	return p, nil
}

func (ss *sessionStore) close() {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for _, a := range ss.conns {
		a.close()
	}
	ss.base.close()
}

func (ss *sessionStore) dialCluster(c capability.Capability) (*connection, error) {
	cl, err := client.New(c, client.Options{Agent: ss.options.Agent, Proxy: ss.options.HTTPProxy})
	if err != nil {
		return nil, err
	}
	return newConnection(cl, c.Token()), nil
}

// cookieName returns the name of this site's cookie. A browser sends a host's cookies to all of its ports, so
// each site needs a name of its own.
func (ss *sessionStore) cookieName() string { return cookiePrefix + "-" + ss.options.SignIns.ID() }

// sessionCookies returns the request's cookies from any weir site on this host.
func sessionCookies(r *http.Request) []*http.Cookie {
	return slices.DeleteFunc(r.Cookies(), func(c *http.Cookie) bool { return !strings.HasPrefix(c.Name, cookiePrefix) })
}

// openSignIns returns this site's valid sign-ins in a request. The session key decides which those are, not
// the name, so that the cookies of 0.12.0 stay valid.
func (ss *sessionStore) openSignIns(r *http.Request) (found []signins.SignIn) {
	for _, c := range sessionCookies(r) {
		if s, ok := ss.options.SignIns.Open(c.Value, time.Now()); ok {
			found = append(found, s)
		}
	}
	return found
}

// sessionViewer returns the viewer whom the request's cookie has signed in, or nil.
func (ss *sessionStore) sessionViewer(r *http.Request) *viewer {
	for _, s := range ss.openSignIns(r) {
		a := ss.base
		// Unless this is the local user's cookie, Secret is the viewer's own token.
		if ss.options.BaseURL != "" || s.Secret != ss.base.token.Hash() {
			token, err := capability.ParseToken(s.Secret)
			if err != nil {
				continue
			}
			if a, err = ss.acquireConn(token); err != nil {
				continue
			}
			a.known.CompareAndSwap(nil, &holder{s.Kind, s.Name})
		}
		return &viewer{
			connection: a, CanChange: true, CSRF: s.ID, HasSession: true, ownCapability: true, signIn: s,
			streams: streamQuota{s.ID, maxStreamsPerViewer}, release: func() { ss.releaseConn(a) },
		}
	}
	return nil
}

// setFlash stores a notice to show on the viewer's next page.
func (ss *sessionStore) setFlash(v *viewer, notice string) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if len(ss.flashes) >= maxFlashes { // scripts never fetch the next page, so their notices pile up
		clear(ss.flashes)
	}
	ss.flashes[v.signIn.ID] = notice
}

// popFlash returns the stored notice and clears it.
func (ss *sessionStore) popFlash(v *viewer) string {
	if v == nil || !v.HasSession {
		return ""
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	defer delete(ss.flashes, v.signIn.ID)
	return ss.flashes[v.signIn.ID]
}

// acquireVerifiedConn is like acquireConn, for a capability that a visitor sent. It fails unless
// the cluster has accepted the capability, because even a connection's error pages reveal details
// of the nodes.
func (ss *sessionStore) acquireVerifiedConn(ctx context.Context, text string) (*connection, error) {
	given, err := capability.Parse(strings.TrimSpace(text))
	if err != nil {
		return nil, errors.Join(errBadRequest, err)
	}
	a, err := ss.acquireConn(given.Token())
	if err != nil || a.known.Load() != nil { // known is set once the cluster has accepted the token
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := a.verifyHolder(ctx, claimedHolder(given)); err != nil {
		ss.releaseConn(a)
		return nil, err
	}
	return a, nil
}

// acquireConn returns the connection for a visitor's token; releaseConn releases it. The addresses are this
// process's own, so that visitors cannot make it dial other hosts.
func (ss *sessionStore) acquireConn(token capability.Token) (*connection, error) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	a := ss.conns[token.Hash()]
	if a == nil {
		own := ss.options.Capability
		c, err := capability.New(token, own.Addrs(), own.Pins())
		if err != nil {
			return nil, err
		}
		if a, err = ss.dialCluster(c); err != nil {
			return nil, err
		}
		ss.conns[token.Hash()] = a
	}
	a.refs++
	return a, nil
}

func (ss *sessionStore) releaseConn(a *connection) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if a != ss.base {
		a.refs--
		a.releasedAt = time.Now()
	}
}

// startSession ends the browser's earlier sign-in, and sets the cookie of a new one. The capability of weir web
// itself stays out of cookies.
func (ss *sessionStore) startSession(w http.ResponseWriter, r *http.Request, a *connection) {
	ss.endSession(w, r)
	h := a.holder()
	s := signins.SignIn{ID: rand.Text(), Secret: a.token.Reveal(), Kind: h.kind, Name: ui.Clip(h.name, 100)}
	if a == ss.base {
		s.Secret = a.token.Hash()
	}
	ss.setCookie(w, ss.options.SignIns.Seal(s, time.Now()), int(signins.IdleTimeout.Seconds()))
	if ss.options.BaseURL == "" {
		ss.deleteOldestCookies(w, r)
	}
}

// deleteOldestCookies leaves the browser at most maxLocalCookies session cookies. Each start of a local site
// makes a new key, and so a new cookie, and other servers on this machine refuse large headers.
func (ss *sessionStore) deleteOldestCookies(w http.ResponseWriter, r *http.Request) {
	others := slices.DeleteFunc(sessionCookies(r), func(c *http.Cookie) bool { return c.Name == ss.cookieName() })
	for _, c := range others[:max(len(others)+1-maxLocalCookies, 0)] { // browsers send the oldest first
		http.SetCookie(w, &http.Cookie{Name: c.Name, Path: ss.cookiePath, MaxAge: -1})
	}
}

// renewCookie extends a sign-in that is in use. It does not set the cookie on responses that a
// shared cache might keep, such as badges.
func (ss *sessionStore) renewCookie(w http.ResponseWriter, r *http.Request, v *viewer) {
	if !v.HasSession {
		return
	}
	isPage := wantsPage(r) && !strings.HasSuffix(r.URL.Path, ".svg")
	if isPage && time.Since(time.UnixMilli(v.signIn.SealedMs)) > cookieRenewInterval {
		ss.setCookie(w, ss.options.SignIns.Seal(v.signIn, time.Now()), int(signins.IdleTimeout.Seconds()))
	}
}

// endSession deletes the browser's cookie, and makes any copy of it invalid.
func (ss *sessionStore) endSession(w http.ResponseWriter, r *http.Request) {
	for _, s := range ss.openSignIns(r) {
		ss.reportTrouble(ss.options.SignIns.SignOut(s.ID, time.Now()))
	}
	ss.setCookie(w, "", -1)
}

func (ss *sessionStore) reportTrouble(err error) {
	if err != nil && ss.options.Warn != nil {
		ss.options.Warn(err)
	}
}

func (ss *sessionStore) setCookie(w http.ResponseWriter, value string, age int) {
	w.Header().Del("Set-Cookie") // replace a cookie that this response has already set
	http.SetCookie(w, &http.Cookie{
		Name: ss.cookieName(), Value: value, Path: ss.cookiePath, MaxAge: age, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: strings.HasPrefix(ss.options.BaseURL, "https:"),
	})
}

// runExpiry closes idle connections and reloads the sign-outs every minute until ctx ends.
func (ss *sessionStore) runExpiry(ctx context.Context) {
	tick := time.Tick(time.Minute)
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick:
			ss.expireIdle(now)
			ss.reportTrouble(ss.options.SignIns.Reload())
		}
	}
}

func (ss *sessionStore) expireIdle(now time.Time) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for name, a := range ss.conns {
		if a.refs == 0 && now.Sub(a.releasedAt) > connIdleTimeout {
			delete(ss.conns, name)
			ss.logs.Forget(a.client)
			a.close()
		}
	}
}
