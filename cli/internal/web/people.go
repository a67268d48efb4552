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
	cookieName  = "weir-session"
	maxSessions = 1000           // the one that was not used for longest goes first
	sessionIdle = 12 * time.Hour // since its last request
	accessIdle  = 5 * time.Minute
)

// people are those who look at the pages.
type people struct {
	options Options
	logs    *logview.Logs
	base    *access // of the process itself
	// cookiePath keeps the session from other applications on the same host.
	cookiePath string

	mu       sync.Mutex
	once     string // of the link from StartURL, until it is used
	sessions map[string]*session
	accesses map[string]*access // by the hash of their tokens
}

// session is somebody who has signed in.
type session struct {
	id, csrf string
	access   *access
	used     time.Time
	notice   string // what came of the last change, to be shown once
}

// viewer is who has sent a request.
type viewer struct {
	*access
	Name    string // for people; may be empty
	Changes bool   // it may ask for changes; the cluster decides
	CSRF    string
	Session bool // it can sign out
	session *session
	streams allowance
	leave   func()
}

// Kind is what the capability is for, as it says itself; "" if it does not.
func (v *viewer) Kind() string { return v.kind }

// Operates says that the viewer may be able to manage pools and workers.
func (v *viewer) Operates() bool {
	return v != nil && v.Changes && (v.kind == "" || v.kind == "admin" || v.kind == "operator")
}

// Submits says that the viewer may be able to cancel and rerun jobs.
func (v *viewer) Submits() bool { return v != nil && v.Changes && (v.Operates() || v.kind == "submit") }

func newPeople(o Options, cookiePath string, logs *logview.Logs) (*people, error) {
	p := &people{options: o, cookiePath: cookiePath, logs: logs, sessions: map[string]*session{}, accesses: map[string]*access{}}
	var err error
	p.base, err = p.open(o.Capability)
	if o.BaseURL == "" {
		p.once = rand.Text()
	}
	return p, err
}

func (p *people) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.accesses {
		a.close()
	}
	p.base.close()
}

func (p *people) open(c capability.Capability) (*access, error) {
	cl, err := client.New(c, client.Options{Agent: p.options.Agent, Proxy: p.options.HTTPProxy})
	if err != nil {
		return nil, err
	}
	return newAccess(cl, c.Param(capability.ParamKind)), nil
}

// find returns who sent a request; nil: somebody who must sign in.
func (p *people) find(r *http.Request) (*viewer, error) {
	text, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	// A sign-in proxy may pass on a token of its own, which is not meant for weir.
	foreign := p.options.BaseURL != "" && p.isProxy(address(r)) && !strings.Contains(text, "weir:")
	if ok && !foreign {
		a, err := p.enter(text)
		if err != nil {
			return nil, err
		}
		return &viewer{access: a, streams: allowance{fmt.Sprintf("%p", a), streamsEach}, leave: func() { p.left(a) }}, nil
	}
	if v := p.signedIn(r); v != nil {
		return v, nil
	}
	o := p.options
	if o.BaseURL == "" {
		return nil, nil
	}
	if name := r.Header.Get(o.UserHeader); o.UserHeader != "" && p.isProxy(address(r)) && name != "" {
		return &viewer{access: p.base, Name: name, streams: allowance{"user " + name, streamsEach}, leave: func() {}}, nil
	}
	if o.Public {
		return &viewer{access: p.base, streams: allowance{"from " + p.place(r), streamsAddress}, leave: func() {}}, nil
	}
	return nil, nil
}

func (p *people) isProxy(a netip.Addr) bool {
	return slices.ContainsFunc(p.options.Proxies, func(n netip.Prefix) bool { return n.Contains(a) })
}

// place is the address that a visitor comes from. Each proxy adds its caller to the end of
// X-Forwarded-For; what stands before that, the visitor may have made up.
func (p *people) place(r *http.Request) string {
	from := address(r)
	for _, text := range slices.Backward(strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")) {
		caller, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil || !p.isProxy(from) {
			break
		}
		from = caller.Unmap()
	}
	if from.Is6() { // one machine may use all addresses of its network
		return netip.PrefixFrom(from, 64).Masked().String()
	}
	return from.String()
}

func address(r *http.Request) netip.Addr {
	host, _, _ := net.SplitHostPort(r.RemoteAddr)
	a, _ := netip.ParseAddr(host) // the zero address is in no network
	return a.Unmap()
}

func (p *people) signedIn(r *http.Request) *viewer {
	c, err := r.Cookie(cookieName)
	if err != nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.sessions[c.Value]
	if s == nil {
		return nil
	}
	if s.used = time.Now(); s.access != p.base {
		s.access.users++
	}
	return &viewer{access: s.access, Name: s.access.name, Changes: true, CSRF: s.csrf, Session: true, session: s, streams: allowance{s.id, streamsEach}, leave: func() { p.left(s.access) }}
}

// tell keeps a line for the viewer's next page.
func (p *people) tell(v *viewer, notice string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v.session.notice = notice
}

// told returns that line, once.
func (p *people) told(v *viewer) string {
	if v == nil || v.session == nil {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	notice := v.session.notice
	v.session.notice = ""
	return notice
}

// asked says whether a form was made for this viewer.
func (v *viewer) asked(r *http.Request) bool {
	return v.Changes && subtle.ConstantTimeCompare([]byte(v.CSRF), []byte(r.PostFormValue("csrf"))) == 1
}

// enter returns the access of a capability, as somebody has sent it. Only its secret counts: the
// addresses are this process's own, so that nobody can make it dial others.
func (p *people) enter(text string) (*access, error) {
	given, err := capability.Parse(strings.TrimSpace(text))
	if err != nil {
		return nil, errors.Join(errBadRequest, err)
	}
	name := given.Token().Hash()
	p.mu.Lock()
	defer p.mu.Unlock()
	a := p.accesses[name]
	if a == nil {
		own := p.options.Capability
		c, err := capability.New(given.Token(), own.Addrs(), own.Pins())
		if err != nil {
			return nil, err
		}
		if a, err = p.open(c); err != nil {
			return nil, err
		}
		a.kind, a.name = given.Param(capability.ParamKind), shortName(given)
		p.accesses[name] = a
	}
	a.users++
	return a, nil
}

// shortName tells people which capability they use.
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

func (p *people) left(a *access) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if a != p.base {
		a.users--
		a.left = time.Now()
	}
}

// admit begins a session.
func (p *people) admit(w http.ResponseWriter, a *access) {
	s := &session{id: rand.Text() + rand.Text(), csrf: rand.Text(), access: a, used: time.Now()}
	p.mu.Lock()
	if a != p.base {
		a.users++ // until the session ends
	}
	p.sessions[s.id] = s
	if len(p.sessions) > maxSessions {
		oldest := s
		for _, other := range p.sessions {
			if other.used.Before(oldest.used) {
				oldest = other
			}
		}
		p.end(oldest)
	}
	p.mu.Unlock()
	http.SetCookie(w, p.cookie(s.id, int(sessionIdle.Seconds())))
}

func (p *people) cookie(value string, age int) *http.Cookie {
	return &http.Cookie{
		Name: cookieName, Value: value, Path: p.cookiePath, MaxAge: age, HttpOnly: true, SameSite: http.SameSiteLaxMode,
		Secure: strings.HasPrefix(p.options.BaseURL, "https:"),
	}
}

func (p *people) end(s *session) {
	if s == nil {
		return
	}
	delete(p.sessions, s.id)
	if s.access != p.base {
		s.access.users--
		s.access.left = time.Now()
	}
}

// tidy ends what nobody uses any more, until ctx ends.
func (p *people) tidy(ctx context.Context) {
	ticker := time.NewTicker(time.Minute)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			p.expire(now)
		}
	}
}

func (p *people) expire(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.sessions {
		if now.Sub(s.used) > sessionIdle {
			p.end(s)
		}
	}
	for name, a := range p.accesses {
		if a.users == 0 && now.Sub(a.left) > accessIdle {
			delete(p.accesses, name)
			p.logs.Forget(a.client)
			a.close()
		}
	}
}
