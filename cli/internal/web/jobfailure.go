package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/failure"
	"github.com/weirbuild/weir/proto/pb"
)

// failureTimeout is how long a page waits for the search for a log's first error. If the search
// takes longer, the page refreshes itself.
const failureTimeout = time.Second

// failureData is why a build failed.
type failureData struct {
	failure.Excerpt
	Searching bool
}

// findFailure returns the first error in the log of a failed attempt, or nil. It does not report an
// unreadable log, because the page's log section does that.
func (s *Server) findFailure(ctx context.Context, v *viewer, j *pb.Job, a *pb.Attempt) *failureData {
	if !failure.IsBuildFailure(a.GetOutcome()) || a.Log.GetExpired() {
		return nil
	}
	log := s.logs.Open(v.client, j.Id, a, stepMatcher(j))
	defer log.Release()
	ctx, cancel := context.WithTimeout(ctx, failureTimeout)
	defer cancel()
	excerpt, err := log.Failure(ctx)
	if searching := err != nil && ctx.Err() != nil; searching || len(excerpt.Lines) > 0 {
		return &failureData{Excerpt: excerpt, Searching: searching}
	}
	return nil
}

// readReports returns the failed tests in a job's artifacts, or nil if there is nothing to say.
func (s *Server) readReports(ctx context.Context, v *viewer, j *pb.Job) *failure.Report {
	if !failure.MayHaveReports(j) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	query := func(ctx context.Context, cl *client.Client) (*failure.Report, error) {
		reader, _, release, err := openArtifacts(ctx, cl, j.Id, s.listBudget)
		if err != nil {
			return nil, err
		}
		defer release()
		return failure.ReadReports(ctx, reader)
	}
	report, err := cachedQuery(ctx, v.connection, fmt.Sprint("reports ", j.Id), query)
	switch code, _ := classifyError(err); {
	case errors.Is(err, context.DeadlineExceeded):
		return &failure.Report{Problem: fmt.Sprintf("reading them takes too long for this page; weir job show %d waits longer", j.Id)}
	case err != nil && code != http.StatusGone:
		return &failure.Report{Problem: "the artifacts cannot be read now"}
	case err != nil:
		return nil
	case report.Failed == 0 && report.Problem == "" && !report.HasSecret: // there is nothing to show
		return nil
	}
	return report
}

// listDeletions returns the commands that delete the secret in a job's test reports, if there is one. An
// anonymous visitor can neither read nor delete the artifacts.
func listDeletions(ctx context.Context, v *viewer, j *pb.Job, report *failure.Report) []string {
	if report == nil || !report.HasSecret || v.isAnonymous {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	return jobview.ListArtifactDeletions(ctx, v.client, j)
}
