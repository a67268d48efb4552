package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/duration"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const jobsPerPage = 50

// jobsData is a page of jobs and the filter that selected them.
type jobsData struct {
	Jobs    []*pb.Job
	History *history
	Pools   []string
	Sharing []string // the clients that share their jobs with the viewer
	Query   jobsQuery
	Next    string // path of the next page; empty on the last page
	Filter  bool   // whether any filter is set
	Err     string // what is wrong with the filter
}

// IsShared reports whether the list has another client's jobs, which the viewer can only read.
func (d *jobsData) IsShared() bool { return slices.Contains(d.Sharing, d.Query.Client) }

// jobsQuery is the filter form. Its parameters are named after the flags of `weir jobs`.
type jobsQuery struct {
	Search, Pool, Client, State, Name, Ref, Hint, Repo, Commit, Worker, Since string
	Unrunnable                                                                bool
	Before                                                                    uint64
}

var stateFilters = map[string][]pb.JobState{
	"": nil, "succeeded": nil, "failed": nil, "cancelled": nil,
	"queued":  {pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF},
	"running": {pb.JobState_JOB_STATE_RUNNING},
	"settled": {pb.JobState_JOB_STATE_SETTLED},
}

var outcomeFilters = map[string][]pb.OutcomeKind{
	"succeeded": {pb.OutcomeKind_OUTCOME_SUCCEEDED}, "failed": failedOutcomes, "cancelled": {pb.OutcomeKind_OUTCOME_CANCELLED},
}

var failedOutcomes = []pb.OutcomeKind{
	pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_LOST, pb.OutcomeKind_OUTCOME_WORKER_ERROR,
}

// resultOutcomes are the outcomes that say something about the build: all except cancelled.
var resultOutcomes = append([]pb.OutcomeKind{pb.OutcomeKind_OUTCOME_SUCCEEDED}, failedOutcomes...)

func (s *Server) jobsPage(r *http.Request, v *viewer) (*page, error) {
	in := r.URL.Query()
	if id := jobToOpen(r.Context(), v, in); id != 0 {
		return nil, &redirectError{fmt.Sprint("/job/", id)}
	}
	q := parseJobsQuery(in)
	data := &jobsData{Query: q, Filter: q != jobsQuery{}}
	p := &page{view: "jobs", Title: "Jobs", Command: q.commandLine(), Data: data}
	if isAfterLostCancellation(r) {
		p.Notice = "Your sign-in had ended, so no job was cancelled. Cancel the jobs again."
	}
	pools, err := listPools(r.Context(), v.connection)
	if err != nil {
		return nil, err
	}
	for _, p := range pools {
		data.Pools = append(data.Pools, p.Name)
	}
	var list *pb.ListJobsReply
	req, err := q.listRequest()
	if err == nil {
		query := func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListJobsReply, error) {
			list, err := q.findJobs(ctx, cl, req, stale)
			joblookup.AddProjects(ctx, cl.Jobs(), list.GetJobs())
			return list, err
		}
		list, err = queryOrStale(r.Context(), v.connection, q.path(), query)
	}
	if code, _ := classifyError(err); code == http.StatusBadRequest && wantsPage(r) { // keep the form, so that it can be corrected
		data.Err = v.describeError(err)
		p.status = code
		return p, nil
	}
	if err != nil {
		return nil, err
	}
	data.Jobs = list.Jobs
	data.Sharing = list.SharedClients
	if q.Before == 0 {
		p.RefreshMs = 3000
		data.History = s.readHistory(r.Context(), v, q.withCommonName(list.Jobs), 0)
	}
	q.Before = list.NextBefore
	if q.Before != 0 {
		data.Next = q.path()
	}
	return p, nil
}

// jobToOpen returns the job whose id was typed into the search box, or 0. A bare number of seven or
// more digits may be a commit hash, so it is searched for instead.
func jobToOpen(ctx context.Context, v *viewer, in url.Values) uint64 {
	text, marked := strings.CutPrefix(strings.TrimSpace(cmp.Or(in.Get("id"), in.Get("q"))), "#")
	id, err := strconv.ParseUint(text, 10, 64)
	switch {
	case err != nil:
		return 0
	case in.Get("id") != "" || marked:
		return id
	case len(text) < 7 && text[0] != '0':
		_, err := readJob(ctx, v.connection, id)
		if isDenied(err) && v.asPublic != nil {
			_, err = readJob(ctx, v.asPublic.connection, id)
		}
		if err == nil {
			return id
		}
	}
	return 0
}

func parseJobsQuery(in url.Values) jobsQuery {
	get := func(name string) string { return strings.TrimSpace(in.Get(name)) }
	q := jobsQuery{
		Search:     cmp.Or(get("search"), get("q"), get("id")),
		Pool:       get("pool"),
		Client:     get("client"),
		State:      get("state"),
		Name:       get("name"),
		Ref:        get("ref"),
		Hint:       get("cache-hint"),
		Repo:       get("repo"),
		Commit:     get("commit"),
		Worker:     get("worker"),
		Since:      get("since"),
		Unrunnable: get("unrunnable") != "",
	}
	q.Before, _ = strconv.ParseUint(get("before"), 10, 64) // 0: the newest
	return q
}

// Details describes the fields under "More filters" that are set.
func (q jobsQuery) Details() (set []string) {
	q.Search = ""
	q.Pool = ""
	q.State = ""
	q.Before = 0
	if q.Repo != "" && !q.hasPartialRepo() {
		q.Repo = ui.ShortRepository(q.Repo)
	}
	for _, f := range q.flagPairs() {
		if f[1] != "" {
			set = append(set, f[0]+": "+f[1])
		}
	}
	return set
}

// withCommonName returns the query with Name set, if a search has found several jobs and they all
// have the same name.
func (q jobsQuery) withCommonName(found []*pb.Job) jobsQuery {
	if q.Search != "" && len(found) > 1 {
		name := found[0].GetAbout().GetName()
		if !slices.ContainsFunc(found, func(j *pb.Job) bool { return j.GetAbout().GetName() != name }) {
			q.Name = name
		}
	}
	return q
}

// hasPartialRepo reports whether Repo is a part of a repository's address, such as acme/api.
func (q jobsQuery) hasPartialRepo() bool {
	return q.Repo != "" && !strings.Contains(q.Repo, ":") && !strings.HasPrefix(q.Repo, "/")
}

// findJobs sends a request that listRequest made.
func (q jobsQuery) findJobs(ctx context.Context, cl *client.Client, req *pb.ListJobsRequest, stale bool) (*pb.ListJobsReply, error) {
	req = proto.CloneOf(req)
	req.Stale = stale
	if !q.hasPartialRepo() {
		return findJobs(ctx, cl, req)
	}
	req.Search = req.Search + " " + q.Repo
	req.Repository = ""
	list, err := findJobs(ctx, cl, req)
	if err == nil { // the search also matches names and commands, so keep only matching repositories
		list.Jobs = slices.DeleteFunc(list.Jobs, func(j *pb.Job) bool {
			repository := cmp.Or(j.GetSummary().GetRepository(), j.About.GetCheckout().GetRepository())
			return !strings.Contains(strings.ToLower(repository), strings.ToLower(q.Repo))
		})
	}
	return list, err
}

func (q jobsQuery) listRequest() (*pb.ListJobsRequest, error) {
	req := &pb.ListJobsRequest{
		Search: q.Search, Pool: q.Pool, Client: q.Client, Name: q.Name, Ref: q.Ref, CacheHint: q.Hint, Repository: q.Repo, Commit: q.Commit,
		Worker: q.Worker, Unrunnable: q.Unrunnable, Before: q.Before, Limit: jobsPerPage,
	}
	for _, f := range q.flagPairs() {
		if !utf8.ValidString(f[1]) {
			return nil, fmt.Errorf("%w: %s is not UTF-8 text", errBadRequest, f[0])
		}
	}
	states, ok := stateFilters[q.State]
	if !ok {
		return nil, fmt.Errorf("%w: state %q; use queued, running, settled, succeeded, failed or cancelled", errBadRequest, q.State)
	}
	req.States = states
	req.Outcomes = outcomeFilters[q.State]
	if q.Since != "" {
		d, err := duration.Parse(q.Since)
		if err != nil || d <= 0 {
			return nil, fmt.Errorf("%w: time %q; use one like 30m, 2h or 7d", errBadRequest, q.Since)
		}
		req.MaxAgeMs = d.Milliseconds()
	}
	return req, nil
}

// flagPairs returns the query as pairs of flag name and value.
func (q jobsQuery) flagPairs() [][2]string {
	before := ""
	unrunnable := ""
	if q.Unrunnable {
		unrunnable = "true"
	}
	if q.Before != 0 {
		before = strconv.FormatUint(q.Before, 10)
	}
	return [][2]string{
		{"pool", q.Pool},
		{"client", q.Client},
		{"state", q.State},
		{"cache-hint", q.Hint},
		{"repo", q.Repo},
		{"commit", q.Commit},
		{"name", q.Name},
		{"ref", q.Ref},
		{"worker", q.Worker},
		{"since", q.Since},
		{"unrunnable", unrunnable},
		{"before", before},
		{"search", q.Search},
	}
}

// path returns the path of the list with this filter.
func (q jobsQuery) path() string {
	all := url.Values{}
	for _, f := range q.flagPairs() {
		if f[1] != "" {
			all.Set(f[0], f[1])
		}
	}
	return "/jobs?" + all.Encode()
}

func (q jobsQuery) commandLine() string {
	argv := []string{"weir", "jobs"}
	if q.hasPartialRepo() { // --repo takes a whole address
		q.Search = strings.TrimSpace(q.Search + " " + q.Repo)
		q.Repo = ""
	}
	if q.Unrunnable {
		q.State = "unrunnable"
		q.Unrunnable = false
	}
	for _, f := range q.flagPairs() {
		if f[1] != "" {
			argv = append(argv, "--"+f[0], f[1])
		}
	}
	return ui.CommandLine(argv)
}

// findJobs calls ListJobs until the page is full, because a node returns a partial page after scanning many
// jobs. It gives up after 20 calls; NextBefore then says where to continue.
func findJobs(ctx context.Context, cl *client.Client, req *pb.ListJobsRequest) (*pb.ListJobsReply, error) {
	found := &pb.ListJobsReply{}
	want := int(req.Limit)
	for range 20 {
		page, err := cl.Jobs().ListJobs(ctx, req)
		if err != nil {
			return nil, err
		}
		found.Jobs = append(found.Jobs, page.Jobs...)
		found.NextBefore = page.NextBefore
		found.SharedClients = page.SharedClients
		found.WithShared = page.WithShared
		if page.NextBefore == 0 || len(found.Jobs) >= want {
			break
		}
		req.Before = page.NextBefore
		req.Limit = uint32(want - len(found.Jobs))
	}
	return found, nil
}

// redirectError is not a failure: a pageFunc returns it to redirect to another page.
type redirectError struct{ path string }

func (e *redirectError) Error() string { return "see " + e.path }

// sharingClient returns the client that owns a job, if the viewer sees the job only because it is
// shared. Otherwise it returns "". A list includes shared jobs only if its filter names their
// client.
func sharingClient(j *pb.Job) string {
	if jobspec.IsShared(j) {
		return j.Client
	}
	return ""
}

// lastAttempt returns the job's last attempt, or nil if it has none.
func lastAttempt(j *pb.Job) *pb.Attempt {
	if len(j.Attempts) == 0 {
		return nil
	}
	return j.Attempts[len(j.Attempts)-1]
}
