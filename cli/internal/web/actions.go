package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/rerun"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// maxBulk is how many jobs one form may change.
const maxBulk = 200

var errStaleForm = errors.New("the page belongs to another session, or you have read-only access: reload the page, or sign in with a capability that allows this")

// actionFunc carries out a submitted form. It returns the page to redirect to and a notice to show there.
type actionFunc func(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error)

// actionHandler handles a form submission. It rejects forms that lack the viewer's CSRF token.
func (s *Server) actionHandler(do actionFunc) http.Handler {
	return s.viewerHandler(func(w http.ResponseWriter, r *http.Request, v *viewer) error {
		if !v.hasValidCSRFToken(r) {
			return errStaleForm
		}
		ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
		defer cancel()
		to, notice, err := do(ctx, v, r)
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

// changeJobs cancels or reruns the selected jobs.
func changeJobs(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error) {
	chosen := r.PostForm["job"]
	if len(chosen) == 0 || len(chosen) > maxBulk {
		return "", "", fmt.Errorf("%w: choose between 1 and %d jobs", errBadRequest, maxBulk)
	}
	var ids []uint64
	for _, text := range chosen {
		id, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return "", "", fmt.Errorf("%w: %q is not a job id", errBadRequest, text)
		}
		ids = append(ids, id)
	}
	do := map[string]func(context.Context, *viewer, *http.Request, uint64) (uint64, error){"cancel": cancelJob, "rerun": rerunJob}[r.PostFormValue("do")]
	if do == nil {
		return "", "", errBadRequest
	}
	var last uint64
	var refused []string
	for _, id := range ids {
		made, err := do(ctx, v, r, id)
		if err != nil && len(ids) == 1 {
			return "", "", err
		}
		if err != nil {
			refused = append(refused, fmt.Sprintf("%d: %s", id, client.Message(err)))
			continue
		}
		last = made
	}
	notice = fmt.Sprintf("%s %s.", ui.Count(len(ids)-len(refused), "job was", "jobs were"), map[string]string{"cancel": "cancelled", "rerun": "submitted again"}[r.PostFormValue("do")])
	if len(refused) > 0 {
		notice += " Not done: " + strings.Join(refused, "; ")
	}
	if len(ids) == 1 {
		return pathTo("job", strconv.FormatUint(last, 10)), notice, nil
	}
	return r.URL.RequestURI(), notice, nil // back to the list, with the same filter
}

func cancelJob(ctx context.Context, v *viewer, r *http.Request, id uint64) (uint64, error) {
	_, err := v.client.Jobs().Cancel(ctx, &pb.CancelRequest{Id: id, Reason: r.PostFormValue("reason")})
	return id, err
}

// rerunJob creates at most one job per rendering of the form, however often the form is submitted.
func rerunJob(ctx context.Context, v *viewer, r *http.Request, id uint64) (uint64, error) {
	made, err := rerun.Submit(ctx, v.client, id, func(*pb.Job) *pb.RequestKey {
		if once := r.PostFormValue("once"); once != "" && len(once) < 64 {
			return &pb.RequestKey{Id: fmt.Sprintf("web-%s-%d", once, id), CreatedMs: time.Now().UnixMilli()}
		}
		return nil
	})
	return made.GetJob(), err
}
