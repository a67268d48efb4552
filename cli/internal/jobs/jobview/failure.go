package jobview

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/failure"
	"github.com/weirbuild/weir/proto/pb"
)

// failureTimeout limits each of the two searches: for the error in a log, and for test reports in
// the artifacts.
const failureTimeout = 10 * time.Second

// ShowFailure adds to t why a job failed: the first error in its log, and the failed tests in its
// reports. If it cannot read these, it only adds a note, because the rest of `weir job show` is
// still useful.
func ShowFailure(ctx context.Context, e *cmdenv.Env, cl *client.Client, t *ui.Table, j *pb.Job) {
	if hasLogOfFailure(j) {
		excerpt, err := readExcerpt(ctx, e, cl, j)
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
	if e.Stale || !failure.MayHaveReports(j) { // artifacts need a leader
		return
	}
	report, err := readReports(ctx, cl, j.Id)
	if err != nil {
		t.Line("\ncould not look for test reports: %s", client.Message(err))
		return
	}
	showReport(t, report)
	if report.HasSecret {
		showSecretAdvice(ctx, cl, t, j)
	}
}

func showSecretAdvice(ctx context.Context, cl *client.Client, t *ui.Table, j *pb.Job) {
	ctx, cancel := context.WithTimeout(ctx, failureTimeout)
	defer cancel()
	t.Line("\nfailed tests are not listed, because a report of this job or of an input has a")
	t.Line("secret. The artifacts are not masked. To delete them:")
	for _, command := range ListArtifactDeletions(ctx, cl, j) {
		t.Line("  %s", command)
	}
}

// FillFirstError sets FirstError of a failed job to the first error in the job's log, for JSON
// output.
func FillFirstError(ctx context.Context, e *cmdenv.Env, cl *client.Client, j *pb.Job) {
	if !hasLogOfFailure(j) {
		return
	}
	excerpt, err := readExcerpt(ctx, e, cl, j)
	if err != nil {
		e.PrintStatus("could not search the log for the first error: %s", client.Message(err))
	}
	if !excerpt.IsError {
		return
	}
	text := strings.Join(excerpt.Texts(), "\n")
	j.FirstError = &pb.FirstError{Line: uint32(excerpt.Line), Text: strings.ToValidUTF8(text, "\uFFFD")}
	if excerpt.File != "" {
		j.FirstError.Place = fmt.Sprintf("%s:%d", strings.ToValidUTF8(excerpt.File, "\uFFFD"), excerpt.FileLine)
	}
}

func hasLogOfFailure(j *pb.Job) bool {
	a := LastAttempt(j)
	return failure.IsBuildFailure(a.GetOutcome()) && !a.Log.GetExpired()
}

// readExcerpt searches the log of a job's last attempt.
func readExcerpt(ctx context.Context, e *cmdenv.Env, cl *client.Client, j *pb.Job) (failure.Excerpt, error) {
	req := &pb.ReadLogRequest{Job: j.Id, Attempt: LastAttempt(j).Number, Stale: e.Stale}
	ctx, cancel := context.WithTimeout(ctx, failureTimeout)
	defer cancel()
	var finder failure.Finder
	err := cl.Tail(ctx, req, func(d *pb.LogData) error {
		_, _ = finder.Write(d.Data)
		if finder.IsDone() {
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

// showReport prints how many tests have failed, the first of them, and any problem with reading the reports.
func showReport(t *ui.Table, r *failure.Report) {
	colon := ":"
	if r.HasSecret { // no list follows
		colon = ""
	}
	if r.Failed > 0 && r.Problem != "" {
		t.Line("\n%d of %s failed, as far as the reports could be read%s", r.Failed, ui.Count(r.Tests, "test", "tests"), colon)
	} else if r.Failed > 0 {
		t.Line("\n%d of %s failed%s", r.Failed, ui.Count(r.Tests, "test", "tests"), colon)
	}
	for _, test := range r.First {
		t.Line("  %s", test.Name)
		if test.Message != "" {
			t.Line("    %s", ui.Clip(test.Message, 76))
		}
	}
	if more := r.Failed - len(r.First); more > 0 && !r.HasSecret {
		t.Line("  and %d more", more)
	}
	if r.Problem != "" {
		t.Line("\n%s", strings.Join(ui.Wrap("test reports: "+r.Problem, 80), "\n"))
	}
}

// AdviseShell prints advice if a job's command was not found because it was written for a shell.
// That is the case for a whole command line in one argument, as ssh takes it, and for a command
// that starts with VAR=value.
func AdviseShell(e *cmdenv.Env, spec *pb.JobSpec, job *pb.Job) {
	argv := jobspec.CommandOf(spec).GetArgv()
	outcome := job.GetOutcome()
	if len(argv) == 0 || outcome.GetExitCode() != 127 {
		return
	}
	isLine := len(argv) == 1 && strings.Contains(argv[0], " ")
	switch {
	case isLine && strings.Contains(outcome.Message, "command not found"):
		e.PrintStatus("to have a shell run this line, write: -- %s", ui.Clean(ui.CommandLine([]string{"sh", "-c", argv[0]})))
	case !isLine && shellAssignment.MatchString(argv[0]):
		name, _, _ := strings.Cut(argv[0], "=") // the value may be a secret
		e.PrintStatus("no shell reads the command: to set %s, put --env %[1]s=VALUE before the --", name)
	}
}

var shellAssignment = lazyregexp.New(`^[A-Za-z_]\w*=`)
