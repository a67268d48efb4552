package attach

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/upload"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/console"
)

// followEdits makes a console deliver the edits of a job's tree, if it follows them. Call stop when the command has ended.
func (a *attachment) followEdits(j *Job, id uint64, local *client.Console, hasKeys bool) (stop func()) {
	if j.Followed == nil {
		return func() {}
	}
	notes := &promptNotes{print: a.printLine, areHeld: hasKeys}
	ctx, cancel := context.WithCancel(a.ctx)
	var mu sync.Mutex // after an interruption, the console's functions may be called late
	var follower *upload.Follower
	var running sync.WaitGroup
	local.Edits = func(stream io.ReadWriter) {
		mu.Lock()
		defer mu.Unlock()
		follower = j.Followed.Follow(stream, upload.FollowOptions{
			Note:     a.printLine,
			Failed:   func(err error) { a.warnOfMissingEdits(err, nil) },
			Refused:  func(refused []bundle.Skipped) { a.warnOfMissingEdits(nil, refused) },
			Describe: describeMissingEdits,

			WarnsAtEachLine: j.IsShell || hasKeys,

			Job:        id,
			WroteBack:  func(applied *upload.Applied) { notes.addLines(DescribeWriteBack(applied)...) },
			PromptNote: func(line string) { notes.addLines(line) },
		})
		running.Go(func() { follower.Serve(ctx) })
		running.Go(func() { follower.Run(ctx) })
	}
	if local.Stdin != nil {
		gate := &console.LineGate{From: local.Stdin, Context: ctx, HasKeys: hasKeys, Deliver: func(ctx context.Context) {
			follower.Deliver(ctx)
			notes.printHeld()
		}}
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
		notes.printHeld()
	}
}

func (a *attachment) warnOfMissingEdits(failure error, refused []bundle.Skipped) {
	for _, line := range describeMissingEdits(failure, refused) {
		a.printNotice(line)
	}
}

// describeMissingEdits returns one line for each reason. failure may be nil.
func describeMissingEdits(failure error, refused []bundle.Skipped) (lines []string) {
	if failure != nil {
		lines = append(lines, "warning: your edits do not reach the command: "+cmdenv.ErrorMessage(failure))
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
		lines = append(lines, fmt.Sprintf("warning: left %s alone on the worker: %s", ui.ListNames(names[reason]), reason))
	}
	return lines
}
