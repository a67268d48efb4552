package consoles

import (
	"context"
	"errors"
	"io"
	"math"
	"sync"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/workspaces"
)

// A client's edits travel on a console of their own. So edits never wait behind input that nobody
// reads, and keystrokes never wait behind a large file.

// serveEdits applies the client's edits to the job's workspace, and sends a shell's changes back to
// the client, until closeEdits is called.
func (j *Job) serveEdits(t *executor.Task) {
	files := t.Files
	ctx, cancel := context.WithCancel(context.Background())
	j.edits = newProcess(j.hub.awayLimit, false, func(*executor.CancelledError) {})
	j.closeEdits = func() {
		cancel()
		j.edits.deliverEnd(nil, j.ended) // need not wait: no edit has been applied since the command ended
	}
	toClient := &sharedWriter{to: j.edits.endpoint.Data()}
	j.requests = &deliveryRequests{to: toClient, compare: files.Workspace().CompareForGuest, answered: make(chan struct{})}
	stream := struct {
		io.Reader
		io.Writer
	}{&inputReader{from: j.edits.endpoint}, toClient}
	hooks := workspaces.EditHooks{NoteAnswer: j.requests.noteAnswer}
	var prompts *promptWatcher
	if !jobkind.IsPlain(t.Spec.Workspace) {
		// do not watch a plain command's input, which is data and not command lines
		prompts = newPromptWatcher(t.Console, func() { files.Workspace().AnnounceChanges(toClient, prompts.hasNewLine, prompts.isShellAlone()) })
		prompts.beginLines = files.Workspace().BeginLines
	}
	if t.Spec.Workspace.HasPrompts {
		// the shell redraws its line after a resize, as it does after a keystroke
		j.command.noteResize = func() { prompts.noteInput(false) }
		hooks.IsStillAtPrompt = prompts.isStillAtPrompt
		j.serving.Go(func() { prompts.watchShell(ctx) })
	}
	j.serving.Go(func() {
		j.hub.log.Debug("stream of edits ended", "lease", j.lease, "why", files.Workspace().ServeEdits(ctx, stream, hooks))
		if ctx.Err() == nil {
			j.requests.noteAnswer(&pb.EditsDelivered{Request: math.MaxUint64, Warnings: []string{"warning: your edits no longer reach the job"}})
		}
		j.edits.endpoint.SendEnd(nil)
	})
}

// sharedWriter serialises concurrent writes, so that they do not interleave.
type sharedWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (w *sharedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}

// findEdits returns the console for edits. Only the client that is attached to the job's command
// may have it. The job's lock is held.
func (j *Job) findEdits(r *pb.AttachRequest) (*process, error) {
	if r.Id != j.commandID {
		return nil, errors.New("only the program that is attached to the job's command may send edits")
	}
	return j.edits, nil
}
