package consoles

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
)

// A client's edits have a console of their own. So they never wait behind input that nobody reads, and no key
// waits behind a large file.

// serveEdits passes the edits to a job's workspace, and a shell's changes back, until closeEdits is called.
func (j *Job) serveEdits(t *executor.Task) {
	files := t.Files
	ctx, cancel := context.WithCancel(context.Background())
	j.edits = newProcess(j.hub.awayLimit, false, func(*executor.CancelledError) {})
	j.closeEdits = func() {
		cancel()
		j.edits.deliverEnd(nil, j.ended) // it does not wait: no edit has been applied since the command has ended
	}
	toClient := &sharedWriter{to: j.edits.endpoint.Data()}
	j.requests = &deliveryRequests{to: toClient, compare: files.CompareForGuest, answered: make(chan struct{})}
	stream := struct {
		io.Reader
		io.Writer
	}{&inputReader{from: j.edits.endpoint}, toClient}
	hooks := jobfiles.EditHooks{NoteAnswer: j.requests.noteAnswer}
	var prompts *promptWatcher
	if w := t.Spec.Workspace; w.Shares == 0 || w.IsLive || w.HasPrompts { // the input of a plain command is mere data
		prompts = newPromptWatcher(t.Console, func() { files.AnnounceChanges(toClient, prompts.hasNewLine, prompts.isShellAlone()) })
		prompts.beginLines = files.BeginLines
	}
	if t.Spec.Workspace.HasPrompts {
		j.command.noteResize = func() { prompts.noteInput(false) } // the shell draws its line again, as after a key
		hooks.IsStillAtPrompt = prompts.isStillAtPrompt
		j.serving.Go(func() { prompts.watchShell(ctx) })
	}
	j.serving.Go(func() {
		j.hub.log.Debug("stream of edits ended", "lease", j.lease, "why", files.ServeEdits(ctx, stream, hooks))
		if ctx.Err() == nil {
			j.requests.noteAnswer(&pb.EditsDelivered{Request: math.MaxUint64, Warnings: []string{"warning: your edits no longer reach the job"}})
		}
		j.edits.endpoint.SendEnd(nil)
	})
}

// sharedWriter keeps each Write in one piece.
type sharedWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (w *sharedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}

// findEdits returns the console for edits to the client of the job's command. The job's lock is held.
func (j *Job) findEdits(r *pb.AttachRequest) (*process, error) {
	if r.Id != j.commandID {
		return nil, errors.New("only the program that is attached to the job's command may send edits")
	}
	return j.edits, nil
}
