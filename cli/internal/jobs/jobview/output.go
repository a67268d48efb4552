package jobview

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
)

// outputTimeout is how long a command waits to fetch a long output value, which is stored in the
// job's log.
const outputTimeout = 10 * time.Second

// FillOutput replaces the reference in a job's outcome with the full output value. An output that
// is too long for the outcome is stored in the job's log instead.
func FillOutput(ctx context.Context, e *cmdenv.Env, cl *client.Client, j *pb.Job) {
	short := j.GetOutcome().GetOutput()
	if _, long := longoutput.Parse(short); !long {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, outputTimeout)
	defer cancel()
	whole, err := cl.Output(ctx, j)
	if err != nil {
		e.PrintStatus("%s", cmdenv.ErrorMessage(err))
		return
	}
	j.Outcome.Output = whole
	for _, a := range j.Attempts {
		if a.GetOutcome().GetOutput() == short {
			a.Outcome.Output = whole
		}
	}
}

// formatOutput formats a job's output value for display. For a long output it returns the
// beginning, and a command that prints all of it.
func formatOutput(j *pb.Job) string {
	const beginning = 200
	whole := j.GetOutcome().GetOutput()
	if len(whole) <= longoutput.MaxInlineBytes {
		return ui.Clean(whole)
	}
	// The output is at the end of the log, followed by a newline.
	return fmt.Sprintf("%s (%d bytes; for all of it: weir logs --from -%d %d)", ui.Clip(whole, beginning), len(whole), len(whole)+1, j.Id)
}

// OutputLines returns a job's output for people. A Docker job has a line for each pushed image.
func OutputLines(j *pb.Job) (lines []string) {
	if j.GetSpec().GetDocker() != nil {
		for image := range strings.Lines(j.GetOutcome().GetOutput()) {
			lines = append(lines, ui.Clean(strings.TrimSuffix(image, "\n")))
		}
	} else if out := formatOutput(j); out != "" {
		lines = append(lines, out)
	}
	return lines
}

var pushedDigest = lazyregexp.New(`^\S+@(sha256:[0-9a-f]{64})`)

// SetDigestOutput gives the CI step the output "digest", if its job has pushed an image.
func SetDigestOutput(e *cmdenv.Env, spec *pb.JobSpec, j *pb.Job) {
	match := pushedDigest.FindStringSubmatch(j.GetOutcome().GetOutput())
	if match != nil && spec.GetDocker().GetPush() != "" {
		e.SetStepOutput("digest", match[1])
	}
}
