package cli

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/failure"
	"github.com/weirbuild/weir/cli/internal/jobspec"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// failureTimeout limits the search in a log, and that in the artifacts.
const failureTimeout = 10 * time.Second

// showFailure adds why a job failed: the first error in its log, and the failed tests in its reports.
// The rest of `weir job show` is useful without them, so it only notes what it cannot read.
func (e *env) showFailure(ctx context.Context, cl *client.Client, t *ui.Table, j *pb.Job) {
	if a := lastAttempt(j); failure.IsBuildFailure(a.GetOutcome()) && !a.Log.GetExpired() {
		excerpt, err := readExcerpt(ctx, cl, &pb.ReadLogRequest{Job: j.Id, Attempt: a.Number, Stale: e.stale})
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			t.Line("\nthe log was not searched to its end within %v: see `weir logs %d`", failureTimeout, j.Id)
		case err != nil:
			t.Line("\ncould not search the log: %s", client.Message(err))
		case excerpt.IsError:
			t.Line("\nfirst error, at line %d of the log:", excerpt.Line)
		case len(excerpt.Lines) > 0:
			t.Line("\nlast lines of the log:")
		}
		for _, text := range excerpt.Texts() {
			t.Line("  %s", text)
		}
	}
	if e.stale || !failure.MayHaveReports(j) { // artifacts need a leader
		return
	}
	report, err := readReports(ctx, cl, j.Id)
	if err != nil {
		t.Line("\ncould not look for test reports: %s", client.Message(err))
		return
	}
	showReport(t, report)
}

func readExcerpt(ctx context.Context, cl *client.Client, req *pb.ReadLogRequest) (failure.Excerpt, error) {
	ctx, cancel := context.WithTimeout(ctx, failureTimeout)
	defer cancel()
	var finder failure.Finder
	err := cl.Tail(ctx, req, func(d *pb.LogData) error {
		if _, _ = finder.Write(d.Data); finder.IsDone() {
			return errEnoughRead
		}
		return nil
	})
	if err != nil && !errors.Is(err, errEnoughRead) {
		return failure.Excerpt{}, errors.Join(ctx.Err(), err)
	}
	return finder.Excerpt(), nil
}

func readReports(ctx context.Context, cl *client.Client, job uint64) (*failure.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, failureTimeout)
	defer cancel()
	artifacts, err := cl.OpenArtifacts(ctx, job)
	if err != nil {
		return nil, err
	}
	return failure.ReadReports(ctx, artifacts)
}

func showReport(t *ui.Table, r *failure.Report) {
	if r.Failed > 0 && r.Problem != "" {
		t.Line("\n%d of %s failed, as far as the reports could be read:", r.Failed, ui.Count(r.Tests, "test", "tests"))
	} else if r.Failed > 0 {
		t.Line("\n%d of %s failed:", r.Failed, ui.Count(r.Tests, "test", "tests"))
	}
	for _, test := range r.First {
		if t.Line("  %s", test.Name); test.Message != "" {
			t.Line("    %s", ui.Clip(test.Message, 76))
		}
	}
	if more := r.Failed - len(r.First); more > 0 {
		t.Line("  and %d more", more)
	}
	if r.Problem != "" {
		t.Line("\n%s", strings.Join(ui.Wrap("test reports: "+r.Problem, 80), "\n"))
	}
}

// adviseShell explains a command that was not found because it is a whole line for a shell, as ssh takes one.
func (e *env) adviseShell(spec *pb.JobSpec, job *pb.Job) {
	argv := jobspec.CommandOf(spec).GetArgv()
	if o := job.GetOutcome(); o.GetExitCode() == 127 && strings.Contains(o.Message, "command not found") && len(argv) == 1 && strings.Contains(argv[0], " ") {
		e.printStatus("to have a shell run this line, write: -- %s", ui.Clean(ui.CommandLine([]string{"sh", "-c", argv[0]})))
	}
}
