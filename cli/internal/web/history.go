package web

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	historyLength  = 30
	historyTimeout = time.Second // how long a page waits for its chart
)

// history is a chart of the last builds' results and durations. The template "history" draws it.
type history struct {
	Subject   string // whose builds these are
	List      string // URL of the list of these builds; empty on that list's own page
	Bars      []historyBar
	Top, Half string // labels for the top and the middle of the scale
	Succeeded int
	Median    string // median duration of the successful builds; empty if there are none, or if the names differ
	name      string // the name of the newest build
}

type historyBar struct {
	URL, Text string
	State     stateLabel
	Y, Height int // in percent of the scale
	Current   bool
}

// readJobHistory returns the history of builds like j. These are the builds of j's client with the
// same name and repository. If j has no name, they are those with the same cache hint, or else the
// same repository. It returns nil if there are none.
func (s *Server) readJobHistory(ctx context.Context, v *viewer, j *pb.Job) *history {
	q := jobsQuery{Name: j.GetAbout().GetName(), Repo: j.GetSummary().GetRepository()}
	if q.Name == "" && j.CacheHint != "" {
		q = jobsQuery{Hint: j.CacheHint}
	}
	q.Client = j.Client
	h := s.readHistory(ctx, v, q, j.Id)
	if h == nil {
		return nil
	}
	h.List = s.root + q.path()
	if h.name != j.About.GetName() {
		h.Median = ""
	}
	return h
}

// readHistory returns the history of the jobs that a filter selects, whatever their state. It returns nil if
// the filter names no name, repository or hint, or the history cannot be read: the page is useful without it.
func (s *Server) readHistory(ctx context.Context, v *viewer, q jobsQuery, current uint64) *history {
	if q.Name == "" && q.Repo == "" && q.Hint == "" {
		return nil
	}
	q.State = ""
	q.Before = 0
	q.Unrunnable = false
	req, err := q.listRequest()
	if err != nil {
		return nil
	}
	req.Outcomes = resultOutcomes
	req.Limit = historyLength
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	query := func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListJobsReply, error) {
		return q.findJobs(ctx, cl, req, stale)
	}
	list, err := queryOrStale(ctx, v.connection, "history "+q.path(), query)
	if err != nil || len(list.Jobs) == 0 {
		return nil
	}
	h := newHistory(s.root, list.Jobs, current)
	parts := []string{q.Name, q.Repo, q.Ref, q.Hint}
	if jobkind.IsWorkspaceHint(q.Hint) {
		parts[3] = "Commands in one workspace"
	}
	if q.Repo != "" && !q.hasPartialRepo() {
		parts[1] = ui.ShortRepository(q.Repo)
	}
	h.Subject = ui.Clip(strings.Join(slices.DeleteFunc(parts, func(p string) bool { return p == "" }), " · "), 80)
	return h
}

// newHistory makes the chart of finished jobs, which are given newest first.
func newHistory(root string, jobs []*pb.Job, current uint64) *history {
	h := &history{name: jobs[0].About.GetName()}
	var longest time.Duration
	var successes []time.Duration
	for _, j := range jobs {
		longest = max(longest, runTime(j))
		if j.GetOutcome().GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED {
			successes = append(successes, runTime(j))
		}
	}
	top := roundUpScale(longest)
	h.Top = formatTick(top)
	h.Half = formatTick(top / 2)
	h.Succeeded = len(successes)
	slices.Sort(successes)
	hasOtherName := func(j *pb.Job) bool { return j.About.GetName() != h.name }
	if len(successes) > 0 && !slices.ContainsFunc(jobs, hasOtherName) {
		h.Median = ui.Short(successes[len(successes)/2])
	}
	for _, j := range slices.Backward(jobs) {
		height := max(int(100*float64(runTime(j))/float64(top)), 3)
		text := fmt.Sprintf("Job %d %s after %s", j.Id, ui.State(j), ui.Short(runTime(j)))
		if source := strings.TrimSpace(ui.Clip(j.GetAbout().GetRef(), 40) + " " + ui.ShortCommit(j)); source != "" {
			text += ", " + source
		}
		h.Bars = append(h.Bars, historyBar{
			URL: fmt.Sprint(root, "/job/", j.Id), Text: text, State: jobLabel(j), Y: 100 - height, Height: height, Current: j.Id == current,
		})
	}
	return h
}

// runTime returns how long a finished job's last attempt took.
func runTime(j *pb.Job) time.Duration {
	last := lastAttempt(j)
	return time.Duration(max(last.GetEndedMs()-last.GetStartedMs(), 0)) * time.Millisecond
}

// roundUpScale rounds d up to a duration for the top of a chart's scale, such that both the result
// and its half are round numbers.
func roundUpScale(d time.Duration) time.Duration {
	for _, unit := range []time.Duration{time.Second, time.Minute} {
		for _, n := range []time.Duration{1, 2, 4, 6, 10, 20, 30, 40} {
			if d <= n*unit {
				return n * unit
			}
		}
	}
	if d <= time.Hour {
		return time.Hour
	}
	return (d + 2*time.Hour - 1).Truncate(2 * time.Hour)
}

func formatTick(d time.Duration) string {
	switch {
	case d >= time.Hour:
		return fmt.Sprintf("%gh", d.Hours())
	case d >= time.Minute:
		return fmt.Sprintf("%gm", d.Minutes())
	}
	return fmt.Sprintf("%gs", d.Seconds())
}
