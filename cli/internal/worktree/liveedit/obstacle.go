package liveedit

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/cli/internal/ui"
)

// A shell's line must not run while the job lacks a new doubtful file: that file may be a failing test.

// FindObstacle returns why a shell's line must not run, or "". Call it after Deliver.
func (f *Follower) FindObstacle(ctx context.Context) string {
	f.mu.Lock()
	hasDoubtful := len(f.view.Doubtful) > 0
	f.mu.Unlock()
	if !hasDoubtful {
		return ""
	}
	defer f.beginTurn(ctx)()
	return f.deliverAndFindObstacle(ctx)
}

// deliverAndFindObstacle makes a thorough delivery, and describes the doubtful files that the job then lacks. The
// caller must hold the turn.
func (f *Follower) deliverAndFindObstacle(ctx context.Context) string {
	if len(f.view.Doubtful) > 0 { // no event shows that git's global rules now ignore such a file
		f.monitor.pending.needsListing = true
	}
	f.deliverEdits(ctx, true)
	// After a failure, of which the user has been warned, the list may be out of date.
	if len(f.view.Doubtful) == 0 || (f.failure != nil && f.view.HasClearedDoubt()) {
		return ""
	}
	return fmt.Sprintf("the worker lacks %s, which may hold a secret; git add, ignore or remove it, or chmod it if only its mode is wrong",
		ui.ListNames(slices.Sorted(maps.Keys(f.view.Doubtful))))
}
