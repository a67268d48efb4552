package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/jobs/rerun"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	maxBulk        = 200  // jobs that one form may change
	maxReasonBytes = 1024 // the cluster cuts longer reasons
)

var errNoJobChosen = fmt.Errorf("%w: no job is selected", errBadRequest)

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

// showJobsAgain answers a form in which no job was selected, by showing the job list again with a
// notice.
func (s *Server) showJobsAgain(w http.ResponseWriter, r *http.Request, v *viewer) error {
	p, err := s.jobsPage(r, v)
	if err != nil {
		return errNoJobChosen
	}
	p.Notice = "Nothing was changed: select the jobs first."
	return s.renderPage(w, r, v, http.StatusBadRequest, p)
}

func parseJobIDs(chosen []string) (ids []uint64, err error) {
	if len(chosen) == 0 {
		return nil, errNoJobChosen
	}
	if len(chosen) > maxBulk {
		return nil, fmt.Errorf("%w: select at most %d jobs", errBadRequest, maxBulk)
	}
	for _, text := range chosen {
		id, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%w: %q is not a job id", errBadRequest, text)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// cancelPage asks the user to confirm cancelling the jobs in the "job" parameters, and for a
// reason. The other query parameters are the filter of the job list to return to.
func (s *Server) cancelPage(r *http.Request, v *viewer) (*page, error) {
	filter := r.URL.Query()
	ids, err := parseJobIDs(filter["job"])
	if err != nil {
		return nil, err
	}
	if !v.CanSubmit() {
		return nil, errStaleForm
	}
	command := append([]string{"weir", "job", "cancel"}, filter["job"]...)
	filter.Del("job")
	found := joblookup.ByID(r.Context(), v.client.Jobs(), ids)
	var jobs []*pb.Job
	for _, id := range ids {
		jobs = append(jobs, cmp.Or(found[id], &pb.Job{Id: id}))
	}
	return &page{view: "cancel", Title: "Cancel " + ui.Count(len(ids), "job", "jobs"), Command: ui.CommandLine(command), Data: struct {
		Jobs []*pb.Job
		List string
	}{jobs, strings.TrimSuffix(s.root+"/jobs?"+filter.Encode(), "?")}}, nil
}

// changeJobs cancels or reruns the selected jobs, or redirects to the confirmation page for
// cancelling.
func changeJobs(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error) {
	ids, err := parseJobIDs(r.PostForm["job"])
	if err != nil {
		return "", "", err
	}
	if r.PostFormValue("do") == "ask-to-cancel" {
		query := r.URL.Query()
		query["job"] = r.PostForm["job"]
		return "/cancel?" + query.Encode(), "", nil
	}
	do := map[string]func(context.Context, *viewer, *http.Request, uint64) (uint64, error){
		"cancel": cancelJob,
		"rerun":  rerunJob,
	}[r.PostFormValue("do")]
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
	notice = fmt.Sprintf("%s %s.", ui.Count(len(ids)-len(refused), "job was", "jobs were"),
		map[string]string{"cancel": "cancelled", "rerun": "submitted again"}[r.PostFormValue("do")])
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

// rerunJob submits a job again. The form's "once" value becomes the request key, so submitting the
// same form twice creates only one job.
func rerunJob(ctx context.Context, v *viewer, r *http.Request, id uint64) (uint64, error) {
	made, err := rerun.Submit(ctx, v.client, id, func(*pb.Job) *pb.RequestKey {
		if once := r.PostFormValue("once"); once != "" && len(once) < 64 {
			return &pb.RequestKey{Id: fmt.Sprintf("web-%s-%d", once, id), CreatedMs: time.Now().UnixMilli()}
		}
		return nil
	})
	return made.GetJob(), err
}
