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
	"github.com/weirbuild/weir/workerd/supervise"
)

// RunScript runs a program at the top of the checkout as a kind would run the job's command, but without the job's
// secrets and second processes. streams may be nil.
type RunScript func(argv []string, streams *supervise.Streams) (*pb.Outcome, error)

// RunPrepareScript runs the job's JobSpec.prepare, if that is due. Call it after Start, and before the console hears
// of the command's start: until then the client reads no input, and leaves its terminal alone. Unless both results
// are nil, they are the attempt's, and the command must not run.
func (a *Attempt) RunPrepareScript(ctx context.Context, out io.Writer, run RunScript) (*pb.Outcome, error) {
	t := a.Task
	if err := jobkind.CheckPrepare(t.Spec); err != nil { // a custom kind must never run a job's own program
		return executor.Failed("%s", err), nil
	}
	if t.Spec.GetPrepare() == "" || a.isKept || a.IsBorrower() || !t.Files.BeginPrepare() {
		return nil, nil
	}
	line := describePrepare(t.Spec.Prepare)
	_, _ = fmt.Fprintln(out, "Running "+line) // the last line reports a broken log
	t.Console.ShowNotice("running " + line)
	outcome, err := executor.BlameJob(run(listShellArguments(t.Spec.Prepare), chooseErrorStreams(t.Console)))
	switch {
	case ctx.Err() != nil:
		t.Console.ShowNotice("prepare was stopped, so the command did not run")
		return executor.Ended(ctx)
	case err != nil:
		return nil, fmt.Errorf("run prepare: %w", err)
	case outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED:
		// It has no exit code, which would pass for the command's.
		failed := executor.Failed("%s%s; --prepare= skips it", jobkind.PrepareFailure, outcome.Message)
		failed.MemoryKill = outcome.MemoryKill
		return failed, nil
	}
	t.Files.EndPrepare()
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
	var lines []string // cmd.exe takes only one
	for line := range strings.Lines(script) {
		if strings.TrimSpace(line) != "" {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return []string{"cmd", "/d", "/c", strings.Join(lines, " && ")}
}

// chooseErrorStreams returns pipes without input, whose output goes where a console's errors go. The console may be nil.
func chooseErrorStreams(c *executor.Console) *supervise.Streams {
	streams := c.Streams()
	if streams == nil {
		return nil
	}
	if streams.Stderr != nil { // otherwise the user's errors and output are one file
		streams.Stdout = streams.Stderr
	}
	streams.Stdin, streams.Stderr, streams.Terminal = nil, nil, nil
	streams.Running = nil // the script's shell has no prompts
	return streams
}
