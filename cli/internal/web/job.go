package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/failure"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// jobData is one job, and the log of one of its attempts.
type jobData struct {
	*pb.Job
	Title   string      // what the job runs
	Script  string      // the commands that the job passes to a shell with -c
	Detail  string      // its Dockerfile or OBuilder spec
	Rows    []kinds.Row // the settings that the job was submitted with
	Source  source
	Output  outputData
	Preview *artifactList // may be nil although the job has artifacts
	Wait    *waitData     // nil unless the job is waiting
	Usual   string        // typical duration of jobs with the same name and cache hint
	Chosen  *pb.Attempt   // the attempt whose log is shown; nil if the job has none
	Latest  bool          // Chosen is the last attempt
	Log     *logData
	Failure *failureData
	Report  *failure.Report
	History *history
	Shell   *jobspec.ShellOffer
	Badge   string // URL of the badge for its client's builds with its cache hint

	// Deletions are the commands that delete a secret in the test reports. Anonymous visitors get none.
	Deletions []string
	// WithholdsArtifacts says that this visitor may not read the job's artifacts.
	WithholdsArtifacts bool
}

// LinkHost returns the site of the CI run that submitted the job.
func (d *jobData) LinkHost() string {
	if u, err := url.Parse(d.About.GetLink()); err == nil && u.Host != "" {
		return u.Host
	}
	return "its CI run"
}

// Project returns the name of the project that the job has uploaded, or "".
func (d *jobData) Project() string { return ui.JobProject(d.Job) }

// LeftOut says which of the job's artifacts are missing, or is empty.
func (d *jobData) LeftOut() string {
	if missing := d.Artifacts.GetLeftOutFiles(); missing > 0 {
		return ui.DescribeLeftOut(missing)
	}
	return ""
}

// ShownHint returns the job's cache hint, unless it stands for a workspace.
func (d *jobData) ShownHint() string { return ui.ShownHint(d.CacheHint) }

// source is where a job's files come from.
type source struct {
	Repo, Name, Commit, Short, Link string
	More                            int // number of other commits merged into Commit
	IsModified                      bool
}

func jobID(r *http.Request) (uint64, error) {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if err != nil || id == 0 {
		return 0, fmt.Errorf("%w: %q is not a job id: want a number", errBadRequest, r.PathValue("id"))
	}
	return id, nil
}

// readRequestedJob reads the job whose id is in the request's path.
func readRequestedJob(r *http.Request, v *viewer) (*pb.Job, error) {
	id, err := jobID(r)
	if err != nil {
		return nil, err
	}
	return readJob(r.Context(), v.connection, id)
}

func readJob(ctx context.Context, a *connection, id uint64) (*pb.Job, error) {
	return queryOrStale(ctx, a, fmt.Sprint("job ", id), func(ctx context.Context, cl *client.Client, stale bool) (*pb.Job, error) {
		return cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id, Stale: stale})
	})
}

// jobPage builds the page of a job, with the log of the chosen attempt. The page refreshes itself while the job
// is unfinished, or while the log is being searched for the failure.
func (s *Server) jobPage(r *http.Request, v *viewer) (*page, error) {
	j, err := readRequestedJob(r, v)
	if err != nil {
		return nil, err
	}
	d := &jobData{Job: j, Rows: jobspec.Describe(j.Spec), Source: describeSource(j), Output: outputOf(r.Context(), v.connection, j)}
	d.Title, d.Detail = chooseHeadline(j)
	d.Script = findScript(j.Spec)
	if path := hintBadgePath(j); path != "" {
		d.Badge = s.publicURL(r) + path
	}
	d.Preview, d.WithholdsArtifacts = s.previewArtifacts(r.Context(), v, j)
	d.Shell = jobspec.OfferShell(j, time.Now(), func() (*pb.Pool, error) {
		query := func(ctx context.Context, cl *client.Client, stale bool) (*pb.Pool, error) {
			return cl.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: j.Pool, Stale: stale})
		}
		return queryOrStale(r.Context(), v.connection, "settings of pool "+j.Pool, query)
	})
	if d.Wait, err = explainWait(r.Context(), v, j); err != nil {
		return nil, err
	}
	if d.Usual, err = typicalDuration(r.Context(), v.connection, j); err != nil {
		return nil, err
	}
	if d.Chosen, err = selectedAttempt(r, j); err != nil {
		return nil, err
	}
	d.Latest = d.Chosen == lastAttempt(j)
	d.History = s.readJobHistory(r.Context(), v, j)
	if d.Latest {
		d.Report = s.readReports(r.Context(), v, j)
		d.Deletions = listDeletions(r.Context(), v, j, d.Report)
	}
	command := fmt.Sprintf("weir logs -f %d", j.Id)
	live := 2000 // the page's refresh interval in milliseconds; 0: none
	if j.State == pb.JobState_JOB_STATE_SETTLED {
		command = fmt.Sprintf("weir logs %d", j.Id)
		live = 0
	}
	if d.Chosen != nil {
		if !d.Latest {
			command += fmt.Sprintf(" --attempt %d", d.Chosen.Number)
		}
		errorLine := 0
		d.Failure = s.findFailure(r.Context(), v, j, d.Chosen)
		if d.Failure != nil {
			errorLine = d.Failure.Line
			if d.Failure.Searching {
				live = 1000
			}
		}
		if d.Log, err = s.initialLines(r, v, j, d.Chosen, errorLine); err != nil {
			return nil, err
		}
	}
	notice := ""
	if isAfterLostCancellation(r) && !j.CancelRequested && j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
		notice = "Your sign-in had ended, so the job was not cancelled."
	}
	return &page{
		view:       "job",
		Title:      fmt.Sprintf("Job %d %s", j.Id, ui.State(j)),
		Command:    command,
		RefreshMs:  live,
		FullWindow: true,
		Data:       d,
		Notice:     notice,
	}, nil
}

// selectedAttempt returns the attempt that the URL names, or else the last one.
func selectedAttempt(r *http.Request, j *pb.Job) (*pb.Attempt, error) {
	text := r.FormValue("attempt")
	if text == "" {
		return lastAttempt(j), nil
	}
	for _, a := range j.Attempts {
		if strconv.FormatUint(uint64(a.Number), 10) == text {
			return a, nil
		}
	}
	return nil, fmt.Errorf("%w: job %d has no attempt %q", errBadRequest, j.Id, text)
}

// chooseHeadline returns a one-line title for what a job runs, and the job's Dockerfile or OBuilder
// spec, if it has one.
func chooseHeadline(j *pb.Job) (title, text string) {
	switch k := kinds.Of(j.Spec); {
	case k == nil:
		return "job " + strconv.FormatUint(j.Id, 10), ""
	case shellcmd.IsShell(jobspec.CommandOf(j.Spec).GetArgv()):
		return ui.ShellTitle, ""
	case k.Headline != nil:
		return k.Headline(j.Spec)
	default:
		title, _, _ = strings.Cut(ui.CommandLine(k.Command(j.Spec).GetArgv()), "\n")
		return ui.Clip(title, 120), ""
	}
}

// commitPaths maps known code hosts to the path between the repository and the hash in a commit's URL.
var commitPaths = map[string]string{
	"github.com": "commit", "gitlab.com": "-/commit", "codeberg.org": "commit", "bitbucket.org": "commits", "git.sr.ht": "commit",
}

func describeSource(j *pb.Job) source {
	checkout := j.About.GetCheckout()
	if checkout == nil || j.Spec.GetGit() != nil {
		return sourceOf(j.Spec.GetGit())
	}
	s := sourceOf(&pb.GitContext{Url: checkout.Repository, Commits: []string{checkout.Commit}})
	s.IsModified = checkout.Modified
	return s
}

func sourceOf(g *pb.GitContext) source {
	if g == nil || len(g.Commits) == 0 {
		return source{}
	}
	commit := g.Commits[0]
	s := source{Repo: g.Url, Name: g.Url, Commit: commit, Short: commit[:min(len(commit), 10)], More: len(g.Commits) - 1}
	text := g.Url
	if at, rest, ok := strings.Cut(text, ":"); ok && !strings.Contains(at, "/") && !strings.HasPrefix(rest, "//") {
		text = "ssh://" + at + "/" + rest // git@host:owner/repository
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return s
	}
	repo := strings.Trim(strings.TrimSuffix(path.Clean("/"+u.Path), ".git"), "/")
	s.Name = u.Hostname() + "/" + repo
	if word := commitPaths[u.Hostname()]; word != "" {
		s.Link = (&url.URL{Scheme: "https", Host: u.Hostname(), Path: path.Join("/", repo, word, commit)}).String()
	}
	return s
}

// typicalSampleSize is how many builds with the same cache hint typicalDuration considers.
const typicalSampleSize = 20

// typicalDuration returns the median duration of recent successful builds with the job's client, name and cache
// hint, or "" if there are too few. A job without a name is compared only with others without one.
func typicalDuration(ctx context.Context, a *connection, j *pb.Job) (string, error) {
	if j.CacheHint == "" {
		return "", nil
	}
	name := j.About.GetName()
	list, err := queryOrStale(ctx, a, fmt.Sprintf("hint %q %q %q %q", j.Pool, j.Client, j.CacheHint, name),
		func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListJobsReply, error) {
			return cl.Jobs().ListJobs(ctx, &pb.ListJobsRequest{
				Pool: j.Pool, Client: j.Client, CacheHint: j.CacheHint, Name: name,
				Outcomes: []pb.OutcomeKind{pb.OutcomeKind_OUTCOME_SUCCEEDED}, Limit: typicalSampleSize, Stale: stale,
			})
		})
	if err != nil {
		return "", err
	}
	var took []int64
	for _, other := range list.Jobs {
		isComparable := other.Id != j.Id && other.About.GetName() == name
		if last := lastAttempt(other); last.GetEndedMs() > 0 && isComparable {
			took = append(took, last.EndedMs-last.StartedMs)
		}
	}
	if len(took) < 3 {
		return "", nil
	}
	slices.SortFunc(took, func(a, b int64) int { return cmp.Compare(a, b) })
	return ui.Short(time.Duration(took[len(took)/2]) * time.Millisecond), nil
}
