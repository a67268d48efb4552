package jobdir

import (
	"context"
	"fmt"
	"io"
	"runtime"
	"strings"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/supervise"
)

// RunScript runs a program at the top of the checkout in the same way as the executor runs the
// job's command, but without the job's secrets and guests. streams may be nil.
type RunScript func(argv []string, streams *supervise.Streams) (*pb.Outcome, error)

// RunPrepareScript runs the job's prepare script (JobSpec.prepare), if it is due. Call it after
// Start and before ReportStart: until then the client reads no input, and leaves its terminal
// alone. If either result is not nil, the two are the attempt's result, and the command must not
// run.
func (a *Attempt) RunPrepareScript(ctx context.Context, out io.Writer, run RunScript) (*pb.Outcome, error) {
	t := a.Task
	if err := jobkind.CheckPrepare(t.Spec); err != nil {
		// A custom kind of job must never run a program that the job supplies.
		return executor.Failed("%s", err), nil
	}
	mayPrepare := t.Spec.GetPrepare() != "" && !a.isKept && !a.SharesDirectory()
	if !mayPrepare {
		return nil, nil
	}
	isDue, endPrepare := t.Files.Workspace().BeginPrepare(out)
	if !isDue {
		return nil, nil
	}
	line := describePrepare(t.Spec.Prepare)
	_, _ = fmt.Fprintln(out, "Running "+line) // a broken log is reported when its last line is written
	t.Console.ShowNotice("running " + line)
	outcome, err := executor.BlameJob(run(listShellArguments(t.Spec.Prepare), chooseErrorStreams(t.Console)))
	if a.hasLackedHistory(outcome) {
		flaws := verdict.Flaws{HasLackedHistory: true, HasWithheldFiles: t.Files.Workspace().HasWithheldFiles(a.tree)}
		outcome = verdict.JudgePrepare(flaws, outcome)
	}
	hasSucceeded := ctx.Err() == nil && err == nil && outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED
	endPrepare(hasSucceeded)
	switch {
	case ctx.Err() != nil:
		t.Console.ShowNotice("prepare was stopped, so the command did not run")
		return executor.Ended(ctx)
	case err != nil:
		return nil, fmt.Errorf("run prepare: %w", err)
	case outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED:
		// Leave out the script's exit code, which would be mistaken for the command's.
		failed := executor.Failed("%s%s; --prepare= skips it", jobkind.PrepareFailure, outcome.Message)
		failed.MemoryKill = outcome.MemoryKill
		return failed, nil
	}
	writeLine(out, "Running the command")
	return nil, nil
}

func describePrepare(text string) string {
	dir, script := jobkind.SplitPrepare(text)
	line, _, hasMore := strings.Cut(strings.TrimSpace(script), "\n")
	if hasMore {
		line += " ..."
	}
	if dir == "." {
		return "prepare: " + line
	}
	return fmt.Sprintf("prepare in %q: %s", dir, line)
}

// listShellArguments returns the command that runs a script up to its first failure.
func listShellArguments(script string) []string {
	if runtime.GOOS != "windows" {
		return []string{"/bin/sh", "-e", "-c", "--", script}
	}
	var lines []string // cmd.exe takes only one line, so join them
	for line := range strings.Lines(script) {
		if strings.TrimSpace(line) != "" {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return []string{"cmd", "/d", "/c", strings.Join(lines, " && ")}
}

// chooseErrorStreams returns streams without input or terminal, which send all output to the
// console's error stream. It returns nil if c is nil.
func chooseErrorStreams(c *executor.Console) *supervise.Streams {
	streams := c.Streams()
	if streams == nil {
		return nil
	}
	if streams.Stderr != nil { // Without Stderr, the user's errors already go to Stdout.
		streams.Stdout = streams.Stderr
	}
	streams.Stdin = nil
	streams.Stderr = nil
	streams.Terminal = nil
	streams.Running = nil // the script's shell has no prompts
	return streams
}
