package liveedit

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
)

// A file sent with --include stays in a shared workspace only while a command that asked for it
// runs. That command cannot remove the file itself, because its stream of edits ends when it does.
// So it lists its patterns in the journal, and the other commands remove the file.

func nameMark(in writeback.Inclusion) string { return fmt.Sprint("include.", in.Job) }

// announceInclusion tells the other followers of this command's --include, once.
func (f *Follower) announceInclusion(ctx context.Context) error {
	own := f.sent.Inclusions()[0]
	if len(own.Patterns) == 0 || f.options.Journal == nil || f.holdsMark(nameMark(own)) {
		return nil
	}
	err := f.takeMark(ctx, nameMark(own))
	if err == nil {
		f.options.Journal.addEntry(journalEntry{Inclusions: []writeback.Inclusion{own}})
	}
	return err
}

// noteEndedInclusions finds the commands with --include that have ended, and makes the next
// delivery remove their included files.
func (f *Follower) noteEndedInclusions(ctx context.Context) {
	for _, in := range f.sent.Inclusions() {
		if in.Job != f.options.Job && !f.hasJobEnded[in.Job] && !f.options.Journal.isMarkHeld(ctx, nameMark(in)) {
			f.hasJobEnded[in.Job] = true
			f.monitor.pending.needsListing = true
		}
	}
}

// forgetEndedInclusions drops the patterns of ended commands once their files are off the worker.
// Otherwise a source that matches them would be removed too, if git began to ignore it later.
func (f *Follower) forgetEndedInclusions() {
	refused := slices.Collect(maps.Keys(f.refusals))
	for _, in := range f.sent.Inclusions() {
		if f.hasJobEnded[in.Job] && !slices.ContainsFunc(refused, in.Matches) {
			f.forgetInclusion(in.Job)
			f.options.Journal.addEntry(journalEntry{WithdrawnJob: in.Job})
		}
	}
}

func (f *Follower) forgetInclusion(job uint64) {
	f.sent.ForgetInclusion(job)
	delete(f.hasJobEnded, job)
}

// isWithdrawn reports whether a name was sent with --include, and all commands that included it
// have ended.
func (f *Follower) isWithdrawn(name string) bool {
	isStillWanted := func(in writeback.Inclusion) bool { return !f.hasJobEnded[in.Job] && in.Matches(name) }
	return f.sent.IsIncluded(name) && !slices.ContainsFunc(f.sent.Inclusions(), isStillWanted)
}
