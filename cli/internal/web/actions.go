package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

const maxReasonBytes = 1024 // the cluster cuts longer reasons

var errStaleForm = errors.New("the page belongs to another session, or you have read-only access: " +
	"reload the page, or sign in with a capability that allows this")

// actionFunc carries out a submitted form. It returns the page to redirect to and a notice to show there.
type actionFunc func(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error)

// actionHandler handles a form submission. It rejects forms that lack the viewer's CSRF token.
func (s *Server) actionHandler(do actionFunc) http.Handler {
	return s.viewerHandler(func(w http.ResponseWriter, r *http.Request, v *viewer) error {
		if err := parseForm(r); err != nil {
			return err
		}
		if !v.hasValidCSRFToken(r) {
			if path := pathAfterLostCancellation(r); path != "" {
				http.Redirect(w, r, s.root+path, http.StatusSeeOther)
				return nil
			}
			return errStaleForm
		}
		if n := len(r.PostFormValue("reason")); n > maxReasonBytes {
			return fmt.Errorf("%w: the reason has %d bytes: go back and shorten it to %d", errBadRequest, n, maxReasonBytes)
		}
		ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
		defer cancel()
		to, notice, err := do(ctx, v, r)
		if errors.Is(err, errNoJobChosen) {
			return s.showJobsAgain(w, r, v)
		}
		if err != nil {
			return err
		}
		v.clearCache()
		s.sessions.setFlash(v, notice)
		http.Redirect(w, r, s.root+to, http.StatusSeeOther)
		return nil
	})
}

// pathTo escapes the parts and joins them into a URL path.
func pathTo(parts ...string) string {
	var path strings.Builder
	for _, p := range parts {
		path.WriteString("/" + url.PathEscape(p))
	}
	return path.String()
}
