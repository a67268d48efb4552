package web

import (
	"context"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// This file serves a job's status to other sites and scripts, as a JSON summary or as an SVG badge. There are
// two ways to name the job:
//  - /job/ID.json and /job/ID/badge.svg show one job. /job/ID itself shares the route of the summary.
//  - /hint/NAME.json and /hint/NAME/badge.svg show the newest result of a recurring build.
//
// NAME is a cache hint: the text by which the scheduler sends similar builds to the same worker. All runs of a
// build have the same hint, so it also serves as that build's name.

// jobSummary is the body of /job/ID.json, for scripts and status pages.
type jobSummary struct {
	ID          uint64     `json:"id"`
	State       string     `json:"state"` // as in `weir jobs -o json=v2`
	ExitCode    int32      `json:"exit_code,omitempty"`
	Message     string     `json:"message,omitempty"`
	Pool        string     `json:"pool"`
	Client      string     `json:"client"`
	CacheHint   string     `json:"cache_hint,omitempty"`
	SubmittedAt time.Time  `json:"submitted_at"`
	SettledAt   *time.Time `json:"settled_at,omitempty"`
	Page        string     `json:"page"`
}

// jobHandler serves /job/ID and /job/ID.json.
func (s *Server) jobHandler() http.Handler {
	page := s.pageHandler(s.jobPage)
	summary := s.viewerHandler(s.serveJobSummary)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id, ok := strings.CutSuffix(r.PathValue("id"), ".json"); ok {
			r.SetPathValue("id", id)
			summary.ServeHTTP(w, r)
			return
		}
		page.ServeHTTP(w, r)
	})
}

func (s *Server) serveJobSummary(w http.ResponseWriter, r *http.Request, v *viewer) error {
	j, err := readRequestedJob(r, v)
	if err != nil {
		return err
	}
	return s.writeSummary(w, r, j)
}

// serveHint serves all paths under /hint. A hint may contain slashes, which some proxies unescape.
func (s *Server) serveHint(w http.ResponseWriter, r *http.Request, v *viewer) error {
	const badge = "/badge.svg"
	if strings.HasSuffix(r.URL.EscapedPath(), badge) {
		r.SetPathValue("hint", strings.TrimSuffix(r.PathValue("hint"), badge))
		return s.serveHintBadge(w, r, v)
	}
	if r.PathValue("hint") == "" {
		return errNoPage
	}
	return s.serveHintSummary(w, r, v)
}

// serveHintSummary serves /hint/NAME.json, the summary of the job that the hint's badge shows. /hint/NAME
// redirects to the list of the hint's jobs.
func (s *Server) serveHintSummary(w http.ResponseWriter, r *http.Request, v *viewer) error {
	hint, ok := strings.CutSuffix(r.PathValue("hint"), ".json")
	if !ok {
		http.Redirect(w, r, s.root+parseBadgeQuery(r, hint).path(), http.StatusSeeOther)
		return nil
	}
	j, err := lastFinishedJob(r, v, hint)
	if err != nil {
		return err
	}
	if j == nil {
		return fmt.Errorf("%w: no job with cache hint %q has finished", errNoPage, hint)
	}
	return s.writeSummary(w, r, j)
}

func (s *Server) writeSummary(w http.ResponseWriter, r *http.Request, j *pb.Job) error {
	sum := jobSummary{
		ID:          j.Id,
		State:       ui.State(j),
		ExitCode:    j.GetOutcome().GetExitCode(),
		Message:     j.GetOutcome().GetMessage(),
		Pool:        j.Pool,
		Client:      j.Client,
		CacheHint:   j.CacheHint,
		SubmittedAt: time.UnixMilli(j.SubmittedMs).UTC(),
		Page:        s.publicURL(r) + fmt.Sprint("/job/", j.Id),
	}
	if j.SettledMs != 0 {
		sum.SettledAt = new(time.UnixMilli(j.SettledMs).UTC())
	}
	w.Header().Set("Content-Type", "application/json")
	return json.NewEncoder(w).Encode(sum)
}

// publicURL returns the URL at which users reach the site.
func (s *Server) publicURL(r *http.Request) string {
	if s.origin != nil {
		return strings.TrimRight(s.origin.String(), "/")
	}
	return "http://" + r.Host
}

// serveJobBadge and serveHintBadge serve small images to embed in other pages: the state of a job, or the
// outcome of the last finished job with a cache hint.
func (s *Server) serveJobBadge(w http.ResponseWriter, r *http.Request, v *viewer) error {
	j, err := readRequestedJob(r, v)
	if err != nil {
		return err
	}
	return drawBadge(w, fmt.Sprint("job ", j.Id), jobLabel(j))
}

func (s *Server) serveHintBadge(w http.ResponseWriter, r *http.Request, v *viewer) error {
	hint := r.PathValue("hint")
	j, err := lastFinishedJob(r, v, hint)
	if err != nil {
		return err
	}
	if j == nil {
		return drawBadge(w, hint, stateLabel{"off", "no build"})
	}
	return drawBadge(w, hint, jobLabel(j))
}

// hintBadgePath returns the path of the badge for builds like j, or "" if there is none.
func hintBadgePath(j *pb.Job) string {
	// Reopens is set for the job of a weir shell that inspects another job. Such a job gets no badge, and
	// neither does a hint that cannot be a segment of a URL path.
	if j.Spec.GetReopens() != 0 || slices.Contains([]string{"", ".", ".."}, j.CacheHint) {
		return ""
	}
	filter := url.Values{"client": {j.Client}, "pool": {j.Pool}}
	// Filter by name and ref too, because CI uses one hint for all jobs and branches of a
	// repository.
	if name := j.GetAbout().GetName(); name != "" {
		filter.Set("name", name)
	}
	if ref := j.GetAbout().GetRef(); ref != "" {
		filter.Set("ref", ref)
	}
	return "/hint/" + url.PathEscape(j.CacheHint) + "/badge.svg?" + filter.Encode()
}

// parseBadgeQuery returns the job filter that a URL under /hint describes.
func parseBadgeQuery(r *http.Request, hint string) jobsQuery {
	return jobsQuery{Hint: hint, Pool: r.FormValue("pool"), Client: r.FormValue("client"), Name: r.FormValue("name"), Ref: r.FormValue("ref")}
}

// lastFinishedJob returns the newest finished job with the cache hint that was not cancelled, or
// nil. It skips the jobs of weir shell: they have the hint of the job that they inspect, but their
// result says nothing about that build. Any client can use any hint, so only a URL that names a
// client can be trusted.
func lastFinishedJob(r *http.Request, v *viewer, hint string) (*pb.Job, error) {
	own, err := queryLastFinishedJob(r, v, hint)
	if err != nil || v.asPublic == nil {
		return own, err
	}
	// The cluster refuses no search, but leaves out the jobs that the viewer's own capability may not read.
	if public, _ := queryLastFinishedJob(r, v.asPublic, hint); public.GetId() > own.GetId() {
		return public, nil
	}
	return own, nil
}

func queryLastFinishedJob(r *http.Request, v *viewer, hint string) (*pb.Job, error) {
	q := parseBadgeQuery(r, hint)
	if q.Client == "" && r.Form.Has("client") {
		return nil, fmt.Errorf("%w: the client in the address is empty; name the one whose builds to show", errBadRequest)
	}
	// The text is the key under which the answer is cached.
	list, err := queryOrStale(r.Context(), v.connection, "ended "+q.path(),
		func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListJobsReply, error) {
			return findFirstBuild(ctx, cl, &pb.ListJobsRequest{
				Pool: q.Pool, Client: q.Client, Name: q.Name, Ref: q.Ref, CacheHint: hint, Outcomes: resultOutcomes, Limit: 1, Stale: stale,
			})
		})
	if len(list.GetJobs()) == 0 { // a query that fails returns no jobs
		return nil, err
	}
	return list.Jobs[0], nil
}

// findFirstBuild returns the first job that matches req, skipping jobs that only reopen another job
// (weir shell).
func findFirstBuild(ctx context.Context, cl *client.Client, req *pb.ListJobsRequest) (*pb.ListJobsReply, error) {
	for {
		list, err := findJobs(ctx, cl, req)
		if err != nil || len(list.Jobs) == 0 {
			return list, err
		}
		// listings omit the spec
		j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: list.Jobs[0].Id, Stale: req.Stale})
		if err != nil {
			return nil, err
		}
		if j.Spec.GetReopens() == 0 {
			return list, nil
		}
		req.Before = j.Id
	}
}

// Badge dimensions, in pixels.
const (
	badgeHeight = 20
	charWidth   = 7
)

// badgeColors has the colour for each stateLabel.Icon: succeeded, failed, running, waiting, and "off" for a
// job that was cancelled or a hint without a build.
var badgeColors = map[string]string{"good": "#23683a", "bad": "#b0271c", "run": "#0b6472", "wait": "#566064", "off": "#566064"}

func drawBadge(w http.ResponseWriter, name string, state stateLabel) error {
	name = ui.Clip(string(replaceBidiControls([]byte(name))), 40)
	left, right := charWidth*utf8.RuneCountInString(name)+12, charWidth*len(state.Text)+12
	h := w.Header()
	h.Set("Content-Type", "image/svg+xml")
	h.Set("Cross-Origin-Resource-Policy", "cross-origin")
	h.Set("Cache-Control", "no-cache")
	// The arguments: 1 width, 2 height, 3 name, 4 state, 5 and 6 the widths of the name's and the state's box,
	// 7 the state's colour, 8 where the state's text begins.
	_, err := fmt.Fprintf(w, `<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]d" role="img" aria-label="%[3]s: %[4]s">`+
		`<title>%[3]s: %[4]s</title><rect width="%[5]d" height="%[2]d" fill="#3b4347"/><rect x="%[5]d" width="%[6]d" height="%[2]d" fill="%[7]s"/>`+
		`<g fill="#fff" font-family="Verdana,DejaVu Sans,sans-serif" font-size="11"><text x="6" y="14">%[3]s</text><text x="%[8]d" y="14">%[4]s</text></g></svg>`,
		left+right, badgeHeight, html.EscapeString(name), html.EscapeString(state.Text), left, right, badgeColors[state.Icon], left+6)
	return err
}
