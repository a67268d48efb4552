package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/weirbuild/weir/cli/internal/upload"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
)

// liveOptions say whether a command follows the edits of the working tree.
type liveOptions struct {
	isAsked bool // by --live
	isShell bool // which follows them if it can
}

// checkSecrets refuses --live for a job that gets no input.
func (o *liveOptions) checkSecrets(run *attachedJob) error {
	if o.isAsked && len(run.secrets) > 0 && !run.request.Spec.AllowShell {
		return usageError("a job with secrets gets no edits: leave out --live, or add --allow-shell, which trusts the nodes with the secrets")
	}
	return nil
}

// addToJob is called once the job has its source and its workspace. A job with --live waits for a worker that takes edits.
func (o *liveOptions) addToJob(e *env, run *attachedJob, files *fileOptions) {
	switch {
	case o.isAsked, o.isShell && files.pool.GetTakesEdits():
		run.request.Spec.Workspace.FollowsEdits = true
		run.followed = files.sent
	case o.isShell:
		e.printStatus("warning: this shell does not follow your edits, since pool %s has an older node or worker, or no worker", files.pool.GetName())
	}
}

// followEdits makes a console deliver the edits of an uploaded tree, which may be nil. Call stop when the command has ended.
func (a *attachment) followEdits(sent *upload.Result, local *client.Console, hasKeys bool) (stop func()) {
	if sent == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancel(a.ctx)
	var mu sync.Mutex // after an interruption, the console's functions may be called late
	var follower *upload.Follower
	var running sync.WaitGroup
	local.Edits = func(stream io.ReadWriter) {
		mu.Lock()
		defer mu.Unlock()
		follower = sent.Follow(stream, upload.FollowOptions{
			Note:     a.printLine,
			Failed:   func(err error) { a.warnOfMissingEdits(err, nil) },
			Refused:  func(refused []bundle.Skipped) { a.warnOfMissingEdits(nil, refused) },
			Describe: describeMissingEdits,
		})
		running.Go(func() { follower.Serve(ctx) })
		running.Go(func() { follower.Run(ctx) })
	}
	if local.Stdin != nil {
		gate := &console.LineGate{From: local.Stdin, Context: ctx, HasKeys: hasKeys, Deliver: func(ctx context.Context) { follower.Deliver(ctx) }}
		if hasKeys {
			gate.Announce = func() { a.printLine("your line waits for your edits to arrive; Ctrl-C drops it") }
		}
		local.Stdin = gate
	}
	return func() {
		cancel()
		mu.Lock()
		defer mu.Unlock()
		running.Wait()
		if follower != nil {
			follower.Close()
		}
	}
}

func (a *attachment) warnOfMissingEdits(failure error, refused []bundle.Skipped) {
	for _, line := range describeMissingEdits(failure, refused) {
		a.printLine(line)
	}
}

// describeMissingEdits returns one line for each reason. failure may be nil.
func describeMissingEdits(failure error, refused []bundle.Skipped) (lines []string) {
	if failure != nil {
		lines = append(lines, "warning: your edits do not reach the command: "+errorMessage(failure))
	}
	var reasons []string
	names := map[string][]string{}
	for _, s := range refused {
		if names[s.Reason] == nil {
			reasons = append(reasons, s.Reason)
		}
		names[s.Reason] = append(names[s.Reason], s.Name)
	}
	for _, reason := range reasons {
		lines = append(lines, fmt.Sprintf("warning: left %s alone on the worker: %s", listNames(names[reason]), reason))
	}
	return lines
}

// reportUnseenEdits says which edits a finished command has not got. It must come before the write-back, whose files are no edits.
func (o *liveOptions) reportUnseenEdits(ctx context.Context, e *env, run *attachedJob, job *pb.Job, files *fileOptions) {
	if job == nil || !run.hasStarted.Load() || job.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED {
		return
	}
	edited, err := files.sent.ListEdits(ctx)
	edited = slices.DeleteFunc(edited, func(name string) bool { return e.isOwnOutput(filepath.Join(files.tree.top, name)) })
	switch {
	case ctx.Err() != nil:
	case err != nil:
		e.printStatus("cannot tell whether the command has missed edits: %s", errorMessage(err))
	case len(edited) == 0:
	case o.isAsked || o.isShell:
		e.printStatus("the command did not get your edits of %s", listNames(edited))
	default:
		e.printStatus("the command did not see your later edits of %s; --live sends them", listNames(edited))
	}
}

// isOwnOutput reports whether the output or the errors of this process go to a file.
func (e *env) isOwnOutput(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && slices.ContainsFunc([]io.Writer{e.stdout, e.stderr}, func(w io.Writer) bool {
		file, isFile := w.(*os.File)
		if !isFile {
			return false
		}
		own, err := file.Stat()
		return err == nil && os.SameFile(info, own)
	})
}
