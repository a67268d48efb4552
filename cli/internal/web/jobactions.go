package web

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/jobs/rerun"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const maxBulk = 200 // jobs that one form may change

var errNoJobChosen = fmt.Errorf("%w: no job is selected", errBadRequest)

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

// confirmData is a question about some jobs.
type confirmData struct {
	Jobs []*pb.Job
	List string // URL of the job list to return to
}

// Back returns the URL for a user who declines.
func (d *confirmData) Back(root string) string {
	if len(d.Jobs) == 1 {
		return fmt.Sprint(root, "/job/", d.Jobs[0].Id)
	}
	return d.List
}

// cancelPage asks the user to confirm cancelling jobs, and for a reason.
func (s *Server) cancelPage(r *http.Request, v *viewer) (*page, error) {
	return s.confirmPage(r, v, "cancel", "Cancel %s")
}

// rerunPage asks the user to confirm running jobs again.
func (s *Server) rerunPage(r *http.Request, v *viewer) (*page, error) {
	return s.confirmPage(r, v, "rerun", "Run %s again")
}

// confirmPage builds a question about the jobs in the "job" parameters. The other query parameters are the
// filter of the job list to return to. action names both the template and the subcommand of weir job.
func (s *Server) confirmPage(r *http.Request, v *viewer, action, titleFormat string) (*page, error) {
	filter := r.URL.Query()
	ids, err := parseJobIDs(filter["job"])
	if err != nil {
		return nil, err
	}
	if !v.CanSubmit() {
		return nil, errStaleForm
	}
	command := append([]string{"weir", "job", action}, filter["job"]...)
	filter.Del("job")
	d := &confirmData{List: strings.TrimSuffix(s.root+"/jobs?"+filter.Encode(), "?")}
	found := joblookup.ByID(r.Context(), v.client.Jobs(), ids)
	for _, id := range ids {
		d.Jobs = append(d.Jobs, cmp.Or(found[id], &pb.Job{Id: id}))
	}
	title := fmt.Sprintf(titleFormat, ui.Count(len(ids), "job", "jobs"))
	return &page{view: action, Title: title, Command: ui.CommandLine(command), Data: d}, nil
}

// effect is what an action has done to a job, as the notice says it of one job and of several.
type effect struct{ one, many string }

var (
	cancelled      = effect{"job was cancelled.", "jobs were cancelled."}
	askedToStop    = effect{"running job was asked to stop.", "running jobs were asked to stop."} // it may still finish first
	submittedAgain = effect{"job was submitted again.", "jobs were submitted again."}
)

// jobChange is the result of an action on one job.
type jobChange struct {
	show   uint64 // the job whose page shows the result
	effect effect
}

// unchangedError says why a job's cancellation has had no effect. It goes into the notice, not onto an error page.
type unchangedError struct{ why string }

func (e *unchangedError) Error() string { return e.why }

// notCancelledParam marks the page to which a visitor returns whose sign-in had ended when they cancelled jobs.
const notCancelledParam = "not-cancelled"

// pathAfterLostCancellation returns the page that says that a form has cancelled nothing. It returns "" unless the
// request is such a form, from a page of somebody who was signed in.
func pathAfterLostCancellation(r *http.Request) string {
	if r.Pattern != "POST /jobs" || parseForm(r) != nil || r.PostFormValue("csrf") == "" {
		return ""
	}
	ids, err := parseJobIDs(r.PostForm["job"])
	if err != nil || !slices.Contains([]string{"ask-to-cancel", "cancel"}, r.PostFormValue("do")) {
		return ""
	}
	if len(ids) == 1 {
		return fmt.Sprint("/job/", ids[0], "?", notCancelledParam, "=1")
	}
	filter := r.URL.Query()
	filter.Set(notCancelledParam, "1")
	return "/jobs?" + filter.Encode()
}

// isAfterLostCancellation reports whether a page should say that a cancellation has not happened. A refresh keeps the notice
// that the page has.
func isAfterLostCancellation(r *http.Request) bool {
	return r.Method == http.MethodGet && r.URL.Query().Has(notCancelledParam) && r.Header.Get(liveHeader) == ""
}

// changeJobs cancels or reruns the selected jobs, or redirects to the page that asks first.
func changeJobs(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error) {
	ids, err := parseJobIDs(r.PostForm["job"])
	if err != nil {
		return "", "", err
	}
	question := r.URL.Query()
	question["job"] = r.PostForm["job"]
	switch r.PostFormValue("do") {
	case "ask-to-cancel":
		return "/cancel?" + question.Encode(), "", nil
	case "cancel":
		return changeEachJob(ctx, v, r, ids, cancelJob)
	case "rerun":
		if r.PostFormValue("confirmed") == "" && mustConfirmRerun(ctx, v, ids) {
			return "/rerun?" + question.Encode(), "", nil
		}
		return changeEachJob(ctx, v, r, ids, rerunJob)
	}
	return "", "", errBadRequest
}

// mustConfirmRerun reports whether one of the jobs has a concurrency key or runs at most once, as deployments do.
// That is assumed of a job that cannot be read now.
func mustConfirmRerun(ctx context.Context, v *viewer, ids []uint64) bool {
	found := joblookup.ByID(ctx, v.client.Jobs(), ids)
	return slices.ContainsFunc(ids, func(id uint64) bool {
		j := found[id]
		return j == nil || j.AtMostOnce || j.Concurrency != nil
	})
}

// changeEachJob calls change for each job. It returns the page to show next, and a notice that counts the effects.
func changeEachJob(
	ctx context.Context,
	v *viewer,
	r *http.Request,
	ids []uint64,
	change func(context.Context, *viewer, *http.Request, uint64) (jobChange, error),
) (to, notice string, err error) {
	show := ids[0]
	counts := map[effect]int{}
	var refused []string
	for _, id := range ids {
		done, err := change(ctx, v, r, id)
		_, isUnchanged := errors.AsType[*unchangedError](err)
		switch {
		case err == nil:
			show = done.show
			counts[done.effect]++
		case len(ids) == 1 && !isUnchanged, client.Reason(err) == reason.Unauthenticated:
			return "", "", err
		default:
			refused = append(refused, fmt.Sprintf("%d: %s", id, client.Message(err)))
		}
	}
	notice = describeChanges(counts, refused)
	if len(ids) == 1 {
		return fmt.Sprint("/job/", show), notice, nil
	}
	return r.URL.RequestURI(), notice, nil // back to the list, with the same filter
}

func describeChanges(counts map[effect]int, refused []string) string {
	var sentences []string
	for _, e := range []effect{cancelled, askedToStop, submittedAgain} {
		if counts[e] > 0 {
			sentences = append(sentences, ui.Count(counts[e], e.one, e.many))
		}
	}
	if len(refused) > 0 {
		sentences = append(sentences, "Not done: "+strings.Join(refused, "; "))
	}
	return strings.Join(sentences, " ")
}

// cancelJob cancels a job. It reads the job first, because the cluster answers a repeated cancellation like the
// first one.
func cancelJob(ctx context.Context, v *viewer, r *http.Request, id uint64) (jobChange, error) {
	before, err := v.client.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
	if err != nil {
		return jobChange{}, err
	}
	after, err := v.client.Jobs().Cancel(ctx, &pb.CancelRequest{Id: id, Reason: r.PostFormValue("reason")})
	switch {
	case client.Reason(err) == reason.Refused: // the job has ended in another way
		return jobChange{}, &unchangedError{client.Message(err)}
	case err != nil:
		return jobChange{}, err
	case before.State == pb.JobState_JOB_STATE_SETTLED:
		return jobChange{}, &unchangedError{"it had already been cancelled"}
	case before.CancelRequested:
		return jobChange{}, &unchangedError{"it had already been asked to stop"}
	case after.State != pb.JobState_JOB_STATE_SETTLED:
		return jobChange{id, askedToStop}, nil
	case after.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED:
		return jobChange{}, &unchangedError{"its command had already ended, and its result is: " + ui.State(after)}
	}
	return jobChange{id, cancelled}, nil
}

// rerunJob submits a job again. The form's "once" value becomes the request key, so submitting the
// same form twice creates only one job.
func rerunJob(ctx context.Context, v *viewer, r *http.Request, id uint64) (jobChange, error) {
	made, err := rerun.Submit(ctx, v.client, id, func(*pb.Job) *pb.RequestKey {
		if once := r.PostFormValue("once"); once != "" && len(once) < 64 {
			return &pb.RequestKey{Id: fmt.Sprintf("web-%s-%d", once, id), CreatedMs: time.Now().UnixMilli()}
		}
		return nil
	})
	return jobChange{made.GetJob(), submittedAgain}, err
}
