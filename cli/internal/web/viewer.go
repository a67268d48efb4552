package web

import (
	"context"
	"crypto/subtle"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/web/signins"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
)

// viewer is the sender of a request.
type viewer struct {
	*connection
	Name          string // display name; may be empty
	CanChange     bool   // may request changes; the cluster decides whether to allow them
	CSRF          string
	HasSession    bool    // is signed in, and so can sign out
	JobsOnly      bool    // admitted by Options.PublicJobs
	isAnonymous   bool    // admitted by Options.Public or Options.PublicJobs
	ownCapability bool    // the viewer has its own capability, so the page header names its holder
	asPublic      *viewer // the same visitor without their capability, if such a visitor may make this request
	signIn        signins.SignIn
	streams       streamQuota
	release       func()
}

// OwnJobsOnly reports whether the viewer has a submit capability, which reads only its client's jobs and
// shared ones, and neither workers, queues nor the audit.
func (v *viewer) OwnJobsOnly() bool { return v.holder().kind == "submit" }

// CanOperate reports whether to offer the controls for pools and workers. The cluster makes the real check.
func (v *viewer) CanOperate() bool {
	return v != nil && v.CanChange && slices.Contains([]string{"", "admin", "operator"}, v.holder().kind)
}

// CanSubmit reports whether to offer cancelling and rerunning jobs. The cluster makes the real check.
func (v *viewer) CanSubmit() bool {
	if v == nil || !v.CanChange {
		return false
	}
	return v.CanOperate() || v.OwnJobsOnly()
}

// describeError returns the text of an error for this viewer. Errors from the cluster or the
// network may name nodes and their addresses. So visitors who are not signed in (v is nil) or who
// may see only jobs get just the kind of error.
func (v *viewer) describeError(err error) string {
	code, title := classifyError(err)
	why := client.Reason(err)
	seesEverything := v != nil && !v.JobsOnly
	isAboutRequest := code < http.StatusInternalServerError && (why == "" || why == reason.NotFound)
	if seesEverything || isAboutRequest {
		return strings.TrimPrefix(client.Message(err), errBadRequest.Error()+"\n")
	}
	return title + "."
}

// hasValidCSRFToken reports whether the submitted form was rendered for this viewer's session.
func (v *viewer) hasValidCSRFToken(r *http.Request) bool {
	return v.CanChange && subtle.ConstantTimeCompare([]byte(v.CSRF), []byte(r.PostFormValue("csrf"))) == 1
}

// identifyViewer returns the sender of a request, or nil if they must sign in first.
func (ss *sessionStore) identifyViewer(r *http.Request) (*viewer, error) {
	text, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	// An authenticating proxy may pass on its own token, which is not meant for weir.
	foreign := ss.options.BaseURL != "" && ss.isProxy(remoteAddr(r)) && !strings.Contains(text, "weir:")
	if ok && !foreign {
		a, err := ss.acquireVerifiedConn(r.Context(), text)
		if err != nil {
			return nil, err
		}
		return &viewer{
			connection:    a,
			ownCapability: true,
			streams:       streamQuota{fmt.Sprintf("%p", a), maxStreamsPerViewer},
			release:       func() { ss.releaseConn(a) },
		}, nil
	}
	v := ss.sessionViewer(r)
	if v == nil {
		v = ss.admittedViewer(r)
	}
	return v, nil
}

// learnHolder asks the cluster for the kind of the viewer's capability and its holder's name, if
// they are not known yet. It ignores errors, because the page itself then reports what is wrong.
func (v *viewer) learnHolder(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, holderTimeout)
	defer cancel()
	if v.known.Load() == nil {
		_ = v.verifyHolder(ctx, holder{})
	}
	if v.ownCapability {
		v.Name = v.holderName(ctx)
	}
}

// admittedViewer returns a viewer who may read without a capability, or nil.
func (ss *sessionStore) admittedViewer(r *http.Request) *viewer {
	o := ss.options
	if o.BaseURL == "" {
		return nil
	}
	if name := r.Header.Get(o.UserHeader); o.UserHeader != "" && ss.isProxy(remoteAddr(r)) && name != "" {
		return &viewer{connection: ss.base, Name: name, streams: streamQuota{"user " + name, maxStreamsPerViewer}, release: func() {}}
	}
	if o.Public || o.PublicJobs {
		streams := streamQuota{"from " + ss.clientIP(r), maxStreamsPerAddress}
		return &viewer{connection: ss.base, JobsOnly: o.PublicJobs, isAnonymous: true, streams: streams, release: func() {}}
	}
	return nil
}

func (ss *sessionStore) isProxy(a netip.Addr) bool {
	return slices.ContainsFunc(ss.options.Proxies, func(n netip.Prefix) bool { return n.Contains(a) })
}

// clientIP returns the visitor's address. Each proxy appends its caller to X-Forwarded-For, so only the
// entries added by trusted proxies count; the visitor may have forged the earlier ones.
func (ss *sessionStore) clientIP(r *http.Request) string {
	from := remoteAddr(r)
	for _, text := range slices.Backward(strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")) {
		caller, err := netip.ParseAddr(strings.TrimSpace(text))
		if err != nil || !ss.isProxy(from) {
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
	a, _ := netip.ParseAddr(host) // on an error, the zero address matches no trusted proxy
	return a.Unmap()
}
