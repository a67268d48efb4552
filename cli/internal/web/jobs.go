package web

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/duration"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const jobsPerPage = 50

// jobsData is a page of jobs and the filter that selected them.
type jobsData struct {
	Jobs   []*pb.Job
	Pools  []string
	Query  jobsQuery
	Next   string // query string of the next page; empty on the last page
	Filter bool   // whether any filter is set
}

// jobsQuery is the filter form. Its parameters are named after the flags of `weir jobs`.
type jobsQuery struct {
	Pool, Client, State, Hint, Repo, Commit, Since string
	Before                                         uint64
}

var stateFilters = map[string][]pb.JobState{
	"": nil, "failed": nil,
	"queued":  {pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF},
	"running": {pb.JobState_JOB_STATE_RUNNING},
	"settled": {pb.JobState_JOB_STATE_SETTLED},
}

var failedOutcomes = []pb.OutcomeKind{
	pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_LOST, pb.OutcomeKind_OUTCOME_WORKER_ERROR,
}

func (s *Server) jobsPage(r *http.Request, v *viewer) (*page, error) {
	in := r.URL.Query()
	get := func(name string) string { return strings.TrimSpace(in.Get(name)) }
	if id, err := strconv.ParseUint(strings.TrimPrefix(get("id"), "#"), 10, 64); err == nil && id > 0 {
		return nil, &redirectError{fmt.Sprintf("/job/%d", id)}
	}
	q := jobsQuery{Pool: get("pool"), Client: get("client"), State: get("state"), Hint: get("cache-hint"), Repo: get("repo"), Commit: get("commit"), Since: get("since")}
	q.Before, _ = strconv.ParseUint(get("before"), 10, 64) // 0: the newest
	req, err := q.listRequest()
	if err != nil {
		return nil, err
	}
	data := &jobsData{Query: q, Filter: q != jobsQuery{}}
	list, err := queryOrStale(r.Context(), v.connection, "jobs "+q.urlValues().Encode(), func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListJobsReply, error) {
		req := proto.CloneOf(req)
		req.Stale = stale
		return findJobs(ctx, cl, req)
	})
	if err != nil {
		return nil, err
	}
	data.Jobs = list.Jobs
	if list.NextBefore != 0 {
		next := q
		next.Before = list.NextBefore
		data.Next = next.urlValues().Encode()
	}
	pools, err := queryOrStale(r.Context(), v.connection, "pools", func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListPoolsReply, error) {
		return cl.Admin().ListPools(ctx, &pb.ListPoolsRequest{Stale: stale})
	})
	if err != nil {
		return nil, err
	}
	for _, p := range pools.Pools {
		data.Pools = append(data.Pools, p.Name)
	}
	live := 3000
	if q.Before != 0 {
		live = 0
	}
	return &page{view: "jobs", Title: "Jobs", Command: q.commandLine(), RefreshMs: live, Data: data}, nil
}

func (q jobsQuery) listRequest() (*pb.ListJobsRequest, error) {
	req := &pb.ListJobsRequest{Pool: q.Pool, Client: q.Client, CacheHint: q.Hint, Repository: q.Repo, Commit: q.Commit, Before: q.Before, Limit: jobsPerPage}
	states, ok := stateFilters[q.State]
	if !ok {
		return nil, fmt.Errorf("%w: state %q; use queued, running, settled or failed", errBadRequest, q.State)
	}
	if req.States = states; q.State == "failed" {
		req.Outcomes = failedOutcomes
	}
	if q.Since != "" {
		d, err := duration.Parse(q.Since)
		if err != nil || d <= 0 {
			return nil, fmt.Errorf("%w: time %q; use one like 2h or 30m", errBadRequest, q.Since)
		}
		req.MaxAgeMs = d.Milliseconds()
	}
	return req, nil
}

// flagPairs returns the query as pairs of flag name and value.
func (q jobsQuery) flagPairs() [][2]string {
	before := ""
	if q.Before != 0 {
		before = strconv.FormatUint(q.Before, 10)
	}
	return [][2]string{
		{"pool", q.Pool}, {"client", q.Client}, {"state", q.State}, {"cache-hint", q.Hint}, {"repo", q.Repo}, {"commit", q.Commit},
		{"since", q.Since}, {"before", before},
	}
}

func (q jobsQuery) urlValues() url.Values {
	all := url.Values{}
	for _, f := range q.flagPairs() {
		if f[1] != "" {
			all.Set(f[0], f[1])
		}
	}
	return all
}

func (q jobsQuery) commandLine() string {
	argv := []string{"weir", "jobs"}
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
		found.Jobs, found.NextBefore = append(found.Jobs, page.Jobs...), page.NextBefore
		if page.NextBefore == 0 || len(found.Jobs) >= want {
			break
		}
		req.Before, req.Limit = page.NextBefore, uint32(want-len(found.Jobs))
	}
	return found, nil
}

// redirectError is not a failure: a pageFunc returns it to redirect to another page.
type redirectError struct{ path string }

func (e *redirectError) Error() string { return "see " + e.path }

// lastAttempt returns the job's last attempt, or nil if it has none.
func lastAttempt(j *pb.Job) *pb.Attempt {
	if len(j.Attempts) == 0 {
		return nil
	}
	return j.Attempts[len(j.Attempts)-1]
}
