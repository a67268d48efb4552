package web

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/cli/internal/web/signins"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

const (
	cookieName          = "weir-session"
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
	return newConnection(cl, c.Token()), nil
}

// sessionViewer returns the viewer whom the request's cookie has signed in, or nil.
func (p *sessionStore) sessionViewer(r *http.Request) *viewer {
	for _, c := range r.CookiesNamed(cookieName) { // a site at a shorter path may have a cookie of the same name
		s, ok := p.options.SignIns.Open(c.Value, time.Now())
		if !ok {
			continue
		}
		a := p.base
		if p.options.BaseURL != "" || s.Secret != p.base.token.Hash() {
			token, err := capability.ParseToken(s.Secret)
			if err != nil {
				continue
			}
			if a, err = p.acquireConn(token); err != nil {
				continue
			}
			a.known.CompareAndSwap(nil, &holder{s.Kind, s.Name})
		}
		return &viewer{
			connection: a, CanChange: true, CSRF: s.ID, HasSession: true, ownCapability: true, signIn: s,
			streams: streamQuota{s.ID, maxStreamsPerViewer}, release: func() { p.releaseConn(a) },
		}
	}
	return nil
}

// setFlash stores a notice to show on the viewer's next page.
func (p *sessionStore) setFlash(v *viewer, notice string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.flashes) >= maxFlashes { // scripts never fetch the next page, so their notices pile up
		clear(p.flashes)
	}
	p.flashes[v.signIn.ID] = notice
}

// popFlash returns the stored notice and clears it.
func (p *sessionStore) popFlash(v *viewer) string {
	if v == nil || !v.HasSession {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	defer delete(p.flashes, v.signIn.ID)
	return p.flashes[v.signIn.ID]
}

// acquireVerifiedConn is like acquireConn, for a capability that a visitor sent. It fails unless
// the cluster has accepted the capability, because even a connection's error pages reveal details
// of the nodes.
func (p *sessionStore) acquireVerifiedConn(ctx context.Context, text string) (*connection, error) {
	given, err := capability.Parse(strings.TrimSpace(text))
	if err != nil {
		return nil, errors.Join(errBadRequest, err)
	}
	a, err := p.acquireConn(given.Token())
	if err != nil || a.known.Load() != nil {
		return a, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := a.verifyHolder(ctx, claimedHolder(given)); err != nil {
		p.releaseConn(a)
		return nil, err
	}
	return a, nil
}

// acquireConn returns the connection for a visitor's token; releaseConn releases it. The addresses are this
// process's own, so that visitors cannot make it dial other hosts.
func (p *sessionStore) acquireConn(token capability.Token) (*connection, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.conns[token.Hash()]
	if a == nil {
		own := p.options.Capability
		c, err := capability.New(token, own.Addrs(), own.Pins())
		if err != nil {
			return nil, err
		}
		if a, err = p.dialCluster(c); err != nil {
			return nil, err
		}
		p.conns[token.Hash()] = a
	}
	a.refs++
	return a, nil
}

func (p *sessionStore) releaseConn(a *connection) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a != p.base {
		a.refs--
		a.releasedAt = time.Now()
	}
}

// startSession sets the cookie of a new sign-in. The capability of weir web itself stays out of cookies.
func (p *sessionStore) startSession(w http.ResponseWriter, a *connection) {
	h := a.holder()
	s := signins.SignIn{ID: rand.Text(), Secret: a.token.Reveal(), Kind: h.kind, Name: ui.Clip(h.name, 100)}
	if a == p.base {
		s.Secret = a.token.Hash()
	}
	p.setCookie(w, p.options.SignIns.Seal(s, time.Now()), int(signins.IdleTimeout.Seconds()))
}

// renewCookie extends a sign-in that is in use. It does not set the cookie on responses that a
// shared cache might keep, such as badges.
func (p *sessionStore) renewCookie(w http.ResponseWriter, r *http.Request, v *viewer) {
	if !v.HasSession {
		return
	}
	isPage := wantsPage(r) && !strings.HasSuffix(r.URL.Path, ".svg")
	if isPage && time.Since(time.UnixMilli(v.signIn.SealedMs)) > cookieRenewInterval {
		p.setCookie(w, p.options.SignIns.Seal(v.signIn, time.Now()), int(signins.IdleTimeout.Seconds()))
	}
}

// endSession deletes the viewer's cookie, and makes any copy of it invalid.
func (p *sessionStore) endSession(w http.ResponseWriter, v *viewer) {
	p.reportTrouble(p.options.SignIns.SignOut(v.signIn.ID, time.Now()))
	p.setCookie(w, "", -1)
}

func (p *sessionStore) reportTrouble(err error) {
	if err != nil && p.options.Warn != nil {
		p.options.Warn(err)
	}
}

func (p *sessionStore) setCookie(w http.ResponseWriter, value string, age int) {
	w.Header().Del("Set-Cookie") // replace a cookie that renewCookie has already set
	http.SetCookie(w, &http.Cookie{
		Name: cookieName, Value: value, Path: p.cookiePath, MaxAge: age, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: strings.HasPrefix(p.options.BaseURL, "https:"),
	})
}

// runExpiry closes idle connections and reloads the sign-outs every minute until ctx ends.
func (p *sessionStore) runExpiry(ctx context.Context) {
	tick := time.Tick(time.Minute)
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick:
			p.expireIdle(now)
			p.reportTrouble(p.options.SignIns.Reload())
		}
	}
}

func (p *sessionStore) expireIdle(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, a := range p.conns {
		if a.refs == 0 && now.Sub(a.releasedAt) > connIdleTimeout {
			delete(p.conns, name)
			p.logs.Forget(a.client)
			a.close()
		}
	}
}
