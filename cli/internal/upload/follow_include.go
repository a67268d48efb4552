package upload

import (
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/bundle"
)

// A file of --include is in a shared workspace only while a command that has asked for the file runs. That command cannot
// remove the file itself, since its stream of edits ends with it. So it lists its patterns in the journal, and the others do that.

// inclusion is the --include of one command.
type inclusion struct {
	Job      uint64
	Patterns []string
	hasEnded bool
}

func (in inclusion) markName() string { return fmt.Sprint("include.", in.Job) }

func (in inclusion) matches(name string) bool {
	if !slices.ContainsFunc(in.Patterns, func(pattern string) bool { return pattern[0] != '!' }) { // Filter would select every name
		return false
	}
	selected, _, _ := bundle.Filter([]bundle.Entry{{Name: name, Type: bundle.File}}, in.Patterns) // an upload has checked the patterns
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

// noteEndedInclusions has the next delivery remove the files of the commands that have ended.
func (f *Follower) noteEndedInclusions(ctx context.Context) {
	for i, in := range f.result.inclusions {
		if in.Job != f.options.Job && !in.hasEnded && !f.options.Journal.isMarkHeld(ctx, in.markName()) {
			f.result.inclusions[i].hasEnded = true
			f.monitor.pending.needsListing = true
		}
	}
}

// isIncluded reports whether the --include of any command in the workspace has matched a name.
func (r *Result) isIncluded(name string) bool {
	return slices.ContainsFunc(r.inclusions, func(in inclusion) bool { return in.matches(name) })
}

// isWithdrawn reports whether only commands that have ended have included a name.
func (r *Result) isWithdrawn(name string) bool {
	return r.isIncluded(name) && !slices.ContainsFunc(r.inclusions, func(in inclusion) bool { return !in.hasEnded && in.matches(name) })
}
