package upload

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/proto/bundle"
)

// A file sent with --include stays in a shared workspace only while a command that asked for it
// runs. That command cannot remove the file itself, because its stream of edits ends when it does.
// So it lists its patterns in the journal, and the other commands remove the file.

// inclusion holds the --include patterns of one command.
type inclusion struct {
	Job      uint64
	Patterns []string
	hasEnded bool
}

func (in inclusion) markName() string { return fmt.Sprint("include.", in.Job) }

func (in inclusion) matches(name string) bool {
	// With only exclusions, bundle.Filter would select every name.
	if !slices.ContainsFunc(in.Patterns, func(pattern string) bool { return pattern[0] != '!' }) {
		return false
	}
	// Ignore the error: the upload has already validated the patterns.
	selected, _, _ := bundle.Filter([]bundle.Entry{{Name: name, Type: bundle.File}}, in.Patterns)
	return len(selected) > 0
}

// announceInclusion tells the other followers of this command's --include, once.
func (f *Follower) announceInclusion(ctx context.Context) (err error) {
	own := f.result.inclusions[0]
	if len(own.Patterns) == 0 || f.options.Journal == nil || f.endInclusion != nil {
		return nil
	}
	f.endInclusion, err = f.options.Journal.holdMark(ctx, own.markName())
	if err == nil {
		f.options.Journal.addEntry(journalEntry{Inclusions: []inclusion{own}})
	}
	return err
}

// noteEndedInclusions finds the commands with --include that have ended, and makes the next
// delivery remove their included files.
func (f *Follower) noteEndedInclusions(ctx context.Context) {
	for i, in := range f.result.inclusions {
		if in.Job != f.options.Job && !in.hasEnded && !f.options.Journal.isMarkHeld(ctx, in.markName()) {
			f.result.inclusions[i].hasEnded = true
			f.monitor.pending.needsListing = true
		}
	}
}

// forgetEndedInclusions drops the patterns of ended commands once their files are off the worker.
// Otherwise a source that matches them would be removed too, if git began to ignore it later.
func (f *Follower) forgetEndedInclusions() {
	refused := slices.Collect(maps.Keys(f.refusals))
	for _, in := range slices.Clone(f.result.inclusions) {
		if in.hasEnded && !slices.ContainsFunc(refused, in.matches) {
			f.result.forgetInclusion(in.Job)
			f.options.Journal.addEntry(journalEntry{WithdrawnJob: in.Job})
		}
	}
}

func (r *Result) forgetInclusion(job uint64) {
	r.inclusions = slices.DeleteFunc(r.inclusions, func(in inclusion) bool { return in.Job == job })
}

// isIncluded reports whether the --include of a command in the workspace may have sent a name.
func (r *Result) isIncluded(name string) bool {
	return slices.ContainsFunc(r.inclusions, func(in inclusion) bool { return in.matches(name) })
}

// isWithdrawn reports whether a name was sent with --include, and all commands that included it
// have ended.
func (r *Result) isWithdrawn(name string) bool {
	return r.isIncluded(name) && !slices.ContainsFunc(r.inclusions, func(in inclusion) bool { return !in.hasEnded && in.matches(name) })
}
