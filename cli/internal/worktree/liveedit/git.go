package liveedit

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/internal/tree"
)

// gitState says how the job's .git relates to the export that the follower has last seen.
type gitState int

const (
	// gitCurrent: the last delivery has arrived. Only a local change causes another.
	gitCurrent gitState = iota
	// gitInDoubt: a delivery has failed or has yielded to a git hook, or another follower has sent its
	// own export. Each thorough delivery tries again.
	gitInDoubt
	// gitRefused is like gitInDoubt, but the worker has refused the last edit, and the user was told.
	gitRefused
)

// jobGit is what a follower knows about the job's .git.
type jobGit struct {
	state           gitState
	seen            []tree.File // the export at the last delivery
	hasWarnedOfHook bool
}

func (g *jobGit) noteDoubt() {
	if g.state == gitCurrent {
		g.state = gitInDoubt
	}
}

// deliverGit updates the export of .git, which all commands in this tree share, and sends the parts
// that the job lacks. It yields to another command that a git hook runs.
func (f *Follower) deliverGit(ctx context.Context, isThorough bool) error {
	f.git.noteDoubt()
	if !f.holdsMark(hookMark) && f.options.Journal.isMarkHeld(ctx, hookMark) {
		if isThorough && (f.options.WarnsAtEachLine || !f.git.hasWarnedOfHook) {
			f.git.hasWarnedOfHook = true
			f.options.Note("warning: git on the worker shows what your running git hook sees, until that has ended")
		}
		return nil
	}
	now, release, err := f.view.ListExport(ctx, f.git.seen)
	if err != nil {
		return err
	}
	defer release()
	changes, err := f.sendListing(ctx, &listing{Listing: now})
	if refused, ok := errors.AsType[*editError](err); ok {
		if f.git.state != gitRefused {
			f.options.Note(fmt.Sprintf("warning: the command's git does not follow yours: %v", refused))
		}
		f.git.state = gitRefused
		return nil
	}
	if err != nil {
		f.git.state = gitInDoubt
		return err
	}
	f.git.state = gitCurrent
	f.git.seen = tree.Patch(f.git.seen, changes)
	return nil
}
