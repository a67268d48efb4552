package web

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/cli/internal/jobs/rerun"
	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/cli/internal/web/signins"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
)

//go:embed pages static
var files embed.FS

// liveHeader is the request header with which live.js marks a background refresh of a page.
const liveHeader = "X-Weir-Live"

// logMemory is the size of the log cache, in compressed bytes.
const logMemory = 32 << 20

// Options configure what is served, and to whom.
type Options struct {
	Capability capability.Capability
	Agent      string // user agent for calls to the cluster
	HTTPProxy  string // for calls to the cluster; see client.Options

	// BaseURL is the site's public URL. If it is empty, the site serves one user on this machine, who signs
	// in with the link from StartURL and gets all rights of Capability.
	BaseURL string
	// Public gives read access to everyone who can reach the site. Otherwise visitors must sign in.
	Public bool
	// PublicJobs lets everyone read jobs, their logs and their artifacts, and nothing else.
	PublicJobs bool
	// UserHeader names the header in which an authenticating proxy passes the user's name. It is trusted only
	// in requests from Proxies.
	UserHeader string
	// Proxies are the trusted proxies. They also pass visitors' addresses in X-Forwarded-For.
	Proxies []netip.Prefix

	// SignIns seals the cookies. If it is nil, sign-ins end with the process.
	SignIns *signins.Keeper
	// ReusableLink makes the link from StartURL work more than once.
	ReusableLink bool
	// Warn is called with errors that no page shows. It may be nil.
	Warn func(error)
}

// Server serves the web pages.
type Server struct {
	options    Options
	root       string   // path prefix of all URLs, without a trailing slash
	origin     *url.URL // nil if only this machine is served
	logs       *logview.Logs
	sessions   *sessionStore
	streams    streamLimiter
	views      views
	assetsHash string // hash of the files in static, for cache busting

	downloads                  streamLimiter // limits concurrent downloads of artifacts
	listBudget, downloadBudget *memoryBudget
}

// New returns a server. The caller must Close it.
func New(o Options) (*Server, error) {
	s := &Server{
		options:        o,
		logs:           logview.New(logMemory),
		listBudget:     newMemoryBudget(listMemory),
		downloadBudget: newMemoryBudget(downloadMemory),
	}
	if o.BaseURL != "" {
		u, err := url.Parse(o.BaseURL)
		if err != nil || !isPlainWebURL(u) {
			return nil, fmt.Errorf("base URL %q: want one like https://ci.example.org/weir", o.BaseURL)
		}
		s.origin = u
		s.root = strings.TrimRight(u.Path, "/")
	}
	var err error
	if s.views, err = parseViews(); err != nil {
		return nil, err
	}
	if s.assetsHash, err = hashAssets(files); err != nil {
		return nil, err
	}
	s.sessions, err = newSessionStore(o, s.root+"/", s.logs)
	return s, err
}

// isPlainWebURL reports whether u is an HTTP or HTTPS address with only a host and a path.
func isPlainWebURL(u *url.URL) bool {
	isWeb := u.Scheme == "https" || u.Scheme == "http"
	hasExtras := u.User != nil || u.RawQuery != "" || u.Fragment != ""
	return isWeb && u.Host != "" && !hasExtras
}

// Close ends all streams to the cluster.
func (s *Server) Close() {
	s.logs.Close()
	s.sessions.close()
}

// hashAssets returns a short hash of the static files.
func hashAssets(all fs.FS) (string, error) {
	sum := sha256.New()
	err := fs.WalkDir(all, "static", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := fs.ReadFile(all, path)
		sum.Write(data)
		return err
	})
	return fmt.Sprintf("%x", sum.Sum(nil)[:6]), err
}

// Handler returns the handler for the whole site.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /static/", s.staticHandler())
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /start", s.serveStartLink)
	mux.HandleFunc("GET /sign-in", s.signInPage)
	mux.HandleFunc("POST /sign-in", s.signIn)
	mux.HandleFunc("POST /sign-out", s.signOut)
	for pattern, show := range map[string]pageFunc{
		"GET /{$}": s.overviewPage, "GET /jobs": s.jobsPage, "GET /pool/{pool}": s.poolPage, "GET /workers": s.workersPage,
		"GET /worker/{pool}/{name}": s.workerPage, "GET /cluster": s.clusterPage, "GET /events": s.eventsPage, "GET /audit": s.auditPage,
		"GET /job/{id}/artifacts": s.artifactsPage, "GET /cancel": s.cancelPage, "GET /rerun": s.rerunPage,
		"GET /pool/{pool}/report": s.reportPage,
	} {
		mux.Handle(pattern, s.pageHandler(show))
	}
	for pattern, serve := range map[string]serveFunc{
		"GET /job/{id}/log":           s.serveRawLog,
		"GET /job/{id}/lines":         s.serveLogLines,
		"GET /job/{id}/follow":        s.followLog,
		"GET /job/{id}/find":          s.findInLog,
		"GET /job/{id}/badge.svg":     s.serveJobBadge,
		"GET /hint/{hint...}":         s.serveHint,
		"GET /job/{id}/output":        s.serveRawOutput,
		"GET /job/{id}/artifact":      s.serveArtifact,
		"GET /job/{id}/artifacts.tar": s.serveArtifactArchive,
	} {
		mux.Handle(pattern, s.viewerHandler(serve))
	}
	mux.Handle("GET /job/{id}", s.jobHandler())
	for pattern, change := range map[string]actionFunc{
		"POST /jobs": changeJobs, "POST /pool/{pool}": changePool, "POST /worker/{pool}/{name}": changeWorker,
	} {
		mux.Handle(pattern, s.actionHandler(change))
	}
	mux.Handle("/", s.pageHandler(func(*http.Request, *viewer) (*page, error) { return nil, errNoPage }))
	return s.guardRequests(s.stripRoot(mux))
}

func (s *Server) staticHandler() http.Handler {
	all := http.FileServerFS(files)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == s.assetsHash {
			w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
		}
		all.ServeHTTP(w, r)
	})
}

// A pageFunc returns a page to render; a serveFunc writes the response itself.
type (
	pageFunc  func(*http.Request, *viewer) (*page, error)
	serveFunc func(http.ResponseWriter, *http.Request, *viewer) error
)

var errNoPage = errors.New("there is no such page")

func (s *Server) pageHandler(show pageFunc) http.Handler {
	return s.viewerHandler(func(w http.ResponseWriter, r *http.Request, v *viewer) error {
		p, err := show(r, v)
		if to, ok := errors.AsType[*redirectError](err); ok {
			http.Redirect(w, r, s.root+to.path, http.StatusSeeOther)
			return nil
		}
		if err != nil {
			return err
		}
		return s.renderPage(w, r, v, cmp.Or(p.status, http.StatusOK), p)
	})
}

// isJobRoute reports whether a route is open to viewers admitted by Options.PublicJobs. The
// overview and the pages of pools and workers are included, because such viewers get lists of jobs
// there.
func isJobRoute(pattern string) bool {
	return strings.HasPrefix(pattern, "GET /job/{id}") ||
		slices.Contains([]string{"/", "GET /{$}", "GET /jobs", "GET /hint/{hint...}", "GET /pool/{pool}", "GET /worker/{pool}/{name}"}, pattern)
}

// mayOpen reports whether a viewer may use a request's route without signing in first. v may be nil.
func (v *viewer) mayOpen(r *http.Request) bool {
	return v != nil && (!v.JobsOnly || isJobRoute(r.Pattern))
}

func isDenied(err error) bool { return client.Reason(err) == reason.Denied }

// viewerHandler identifies the viewer, calls serve, and renders any error that it returns. What the viewer's own
// capability may not read is served as to a visitor who has not signed in, so serve must write nothing before a refusal.
func (s *Server) viewerHandler(serve serveFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, err := s.sessions.identifyViewer(r)
		if err == nil && !v.mayOpen(r) {
			s.askToSignIn(w, r)
			return
		}
		if err == nil {
			defer v.release()
			if public := s.sessions.admittedViewer(r); v.ownCapability && r.Method == http.MethodGet && public.mayOpen(r) {
				v.asPublic = public
			}
			v.learnHolder(r.Context())
			s.sessions.renewCookie(w, r, v)
			err = serve(w, r, v)
			if v.asPublic != nil && isDenied(err) {
				v.asPublic.learnHolder(r.Context())
				if publicErr := serve(w, r, v.asPublic); !isDenied(publicErr) {
					v, err = v.asPublic, publicErr
				}
			}
		}
		if err != nil && r.Context().Err() == nil {
			s.renderError(w, r, v, err)
		}
	})
}

// renderError shows an error and what to do about it.
func (s *Server) renderError(w http.ResponseWriter, r *http.Request, v *viewer, err error) {
	code, title := classifyError(err)
	usesOwnCapability := v != nil && v.HasSession && v.connection != s.sessions.base
	if code == http.StatusUnauthorized && usesOwnCapability && !v.leaderless.Load() {
		// the viewer's capability was revoked
		s.sessions.endSession(w, r)
		if wantsPage(r) {
			s.showSignIn(w, r, code, signInData{
				Next:  returnPath(r),
				Error: "You were signed out, because the cluster no longer accepts your capability.",
			})
			return
		}
	}
	if !wantsPage(r) {
		http.Error(w, "weir: "+v.describeError(err), code)
		return
	}
	p := &page{view: "error", Title: title, Command: "weir status", Data: struct {
		Title, Text string
		Denied      bool // another capability may help
	}{title, strings.TrimPrefix(v.describeError(err), title+"."), code == http.StatusUnauthorized || code == http.StatusForbidden}}
	if code == http.StatusServiceUnavailable && r.Method == http.MethodGet {
		p.Retry = true
		p.RefreshMs = 2000
	}
	if err := s.renderPage(w, r, v, code, p); err != nil {
		http.Error(w, title, code)
	}
}

// wantsPage reports whether the request comes from a browser loading a page, rather than from curl or a
// script.
func wantsPage(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

func classifyError(err error) (code int, title string) {
	_, isShared := errors.AsType[*rerun.SharedError](err)
	_, isRunning := errors.AsType[*rerun.RunningError](err)
	_, isDown := errors.AsType[*client.UnavailableError](err)
	switch why := client.Reason(err); {
	case errors.Is(err, errNoPage):
		return http.StatusNotFound, "Page not found"
	case errors.Is(err, errBadRequest):
		return http.StatusBadRequest, "Invalid request"
	case errors.Is(err, errLargeForm):
		return http.StatusRequestEntityTooLarge, "The form is too large"
	case errors.Is(err, errCannotRead), isShared:
		return http.StatusForbidden, "Your capability does not allow this"
	case errors.Is(err, errArtifactsNotPublic):
		return http.StatusForbidden, "These artifacts are not public"
	case errors.Is(err, errStaleForm):
		return http.StatusForbidden, "Nothing was changed"
	case isRunning, errors.Is(err, rerun.ErrSecrets), errors.Is(err, rerun.ErrStreams):
		return http.StatusConflict, "The job was not submitted again"
	case errors.Is(err, errTooManyStreams):
		return http.StatusTooManyRequests, "Too many open logs"
	case errors.Is(err, errArtifactsBusy):
		return http.StatusTooManyRequests, "Too many downloads"
	case isDown, why == reason.NoLeader, why == reason.Busy, why == reason.Empty:
		return http.StatusServiceUnavailable, "The cluster does not answer"
	case why == reason.StoreBroken:
		return http.StatusServiceUnavailable, "The cluster's store for files does not work"
	case why == reason.Denied:
		return http.StatusForbidden, "Your capability does not allow this"
	case why == reason.Unauthenticated:
		return http.StatusUnauthorized, "The cluster does not accept the capability"
	case why == reason.Expired:
		return http.StatusGone, "This is no longer kept"
	case why == reason.NotFound:
		return http.StatusNotFound, "Not found"
	case why != "":
		return http.StatusBadRequest, "The cluster refused this"
	case errors.Is(err, context.DeadlineExceeded), status.Code(err) == codes.Unavailable:
		return http.StatusServiceUnavailable, "The cluster does not answer"
	}
	return http.StatusInternalServerError, "Something went wrong"
}

// renderPage writes a page. It replaces bidirectional control characters, so no text can reorder other text.
func (s *Server) renderPage(w http.ResponseWriter, r *http.Request, v *viewer, code int, p *page) error {
	p.Root = s.root
	p.Assets = s.assetsHash
	p.Viewer = v
	queriesNodesDirectly := p.view == "cluster" || p.view == "events"
	showsLeadersState := code == http.StatusOK && !queriesNodesDirectly
	p.Stale = v != nil && showsLeadersState && v.leaderless.Load()
	p.Path = s.root + r.URL.RequestURI()
	if r.Header.Get(liveHeader) == "" {
		p.Notice = cmp.Or(p.Notice, s.sessions.popFlash(v))
	}
	var out bytes.Buffer
	if err := s.views.execute(&out, p); err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(code)
	_, _ = w.Write(replaceBidiControls(out.Bytes())) // fails only if the client has gone
	return nil
}
