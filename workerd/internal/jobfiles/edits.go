package jobfiles

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

var errNotRunning = errors.New("the command is not running")

// editGate lets a client's edits into a workspace only while its job runs.
type editGate struct {
	mu     sync.Mutex // held while an edit is applied
	update *workspace.Update
	tree   Tree
	owner  *bundle.Owner
	dir    string // for scratch files; "": the gate is closed

	notice       func(line string) // nil: the job's changes never come back
	toldNotes    []string          // of the changes at all prompts so far
	lastObstacle string            // why nothing came back at the last prompt
}

// admitEdits is called when the job's files are ready.
func (a *Attempt) admitEdits(t Tree, owner *bundle.Owner) {
	g := &a.edits
	g.mu.Lock()
	defer g.mu.Unlock()
	g.update, g.tree, g.owner, g.dir = a.update, t, owner, a.workspace.copy.Dir
	if a.workspace.request.WriteBack {
		g.notice = a.workspace.Notice
	}
}

// endEdits waits for an edit that is being applied, and refuses all later ones.
func (a *Attempt) endEdits() {
	g := &a.edits
	g.mu.Lock()
	defer g.mu.Unlock()
	g.update, g.dir = nil, ""
}

// EditHooks connect a stream of edits to the job's consoles.
type EditHooks struct {
	NoteAnswer func(*pb.EditsDelivered) // gets the client's answers to requests
	// IsStillAtPrompt reports whether the shell has run nothing since its last prompt was announced. nil: it has no prompts.
	IsStillAtPrompt func() bool
}

// ServeEdits applies the edits on a stream to the job's workspace, and answers each. It returns when the stream
// ends, or has something else.
func (a *Attempt) ServeEdits(ctx context.Context, stream io.ReadWriter, hooks EditHooks) error {
	from := bufio.NewReader(stream)
	for {
		header, pieces, err := layers.ReceiveEdit(from)
		switch {
		case err != nil:
		case header.Delivered != nil:
			hooks.NoteAnswer(header.Delivered)
		case pieces != nil:
			err = a.answerEdit(ctx, stream, header, pieces)
		case hooks.IsStillAtPrompt == nil:
			err = errors.New("the client asks for changes, but the job has no prompts")
		case header.FetchesChanges:
			err = a.sendChanges(ctx, stream, hooks.IsStillAtPrompt)
		default:
			a.edits.noteWriteBack(header.WrittenBack)
			err = layers.SendReceipt(stream, &pb.EditReceipt{})
		}
		if err != nil {
			return err
		}
	}
}

func (a *Attempt) answerEdit(ctx context.Context, to io.Writer, header *pb.TreeEdit, pieces io.Reader) error {
	refused, err := a.takeEdit(ctx, header, pieces)
	receipt := &pb.EditReceipt{Refused: refused}
	if err != nil {
		receipt.Error = strings.ToValidUTF8(err.Error(), "?")
	}
	if _, err := io.Copy(io.Discard, pieces); err != nil {
		return err
	}
	return layers.SendReceipt(to, receipt)
}

// takeEdit holds the gate only once all of an edit is here, so a slow client cannot delay the job's end.
func (a *Attempt) takeEdit(ctx context.Context, header *pb.TreeEdit, pieces io.Reader) ([]*pb.RefusedEdit, error) {
	limits := a.limits()
	limits.Files, limits.Bytes = 2*limits.Files, 2*limits.Bytes // .git comes on top
	if err := limits.Check(header.Layer.Files, max(header.Layer.Bytes, bundle.StoredBytes(header.Layer))); err != nil {
		return nil, err
	}
	scratch, err := fsutil.CreateNameless(a.manager.cfg.Dir, "edit-")
	if err != nil {
		return nil, err
	}
	defer scratch.Close()
	edit, err := layers.OpenEdit(ctx, header, pieces, scratch)
	if err != nil {
		return nil, err
	}
	return a.edits.applyEdit(ctx, edit, limits)
}

func (g *editGate) applyEdit(ctx context.Context, edit *layers.Edit, limits bundle.Limits) ([]*pb.RefusedEdit, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.dir == "" {
		return nil, errNotRunning
	}
	if err := limits.Check(g.update.CountWith(edit)); err != nil {
		return nil, err
	}
	root, err := g.tree.OpenCheckout()
	if err != nil {
		return nil, err
	}
	defer root.Close()
	scratchDir, err := os.MkdirTemp(g.dir, "edit-")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(scratchDir) }() // what stays goes with the workspace
	refused, err := g.update.ApplyEdit(ctx, root, edit, scratchDir, g.owner)
	if err == nil && workspace.MovesHead(edit) && g.notice != nil {
		g.warnOfMissingChanges()
	}
	return refused, err
}

// warnOfMissingChanges tells a user who has just committed of the job's changes that the commit cannot have.
func (g *editGate) warnOfMissingChanges() {
	changes, err := g.findChanges()
	if err == nil && changes.HasFiles() {
		g.notice(fmt.Sprintf("warning: your HEAD has moved without the command's changes to %s, which have not come back yet", describeChanges(changes)))
	}
}
