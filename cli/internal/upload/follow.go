package upload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// settleDelay lets an editor finish the steps of a save, so that they travel as one edit.
	settleDelay = 5 * time.Millisecond
	// maxRest limits the pause after a delivery, which is as long as that was: a growing log must not take a whole core.
	maxRest = time.Second
	// repeatWarningDelay is how long the same failure is not reported again.
	repeatWarningDelay = 5 * time.Second
	// maxRetriedBytes limits the refused files that a line waits for again.
	maxRetriedBytes = 1 << 20
)

// FollowOptions mostly tell the user what does not reach a job.
type FollowOptions struct {
	Failed   func(error) // nothing has arrived; it is tried again
	Refused  func([]bundle.Skipped)
	Held     func(names []string)             // git has stopped ignoring them
	Replaced func(names []string, dir string) // the user's saves replace the command's versions, which are in dir now
	Note     func(line string)
	// Describe returns the lines that tell a second terminal of a failure, which may be nil, and of refused names.
	Describe func(failure error, refused []bundle.Skipped) []string
	Polls    bool // although the system reports changes
	// WarnsAtEachLine repeats what the job lacks whenever Deliver is called.
	WarnsAtEachLine bool

	Journal *Journal // nil: no other command can use the workspace
	Joins   bool     // others are using it, and have begun the journal; the caller must call Join

	// For changes that come back before the job's result, as at a shell's prompts. The user may be typing when these are called.
	Job        uint64
	WroteBack  func(*Applied)
	PromptNote func(line string)
}

// Follower keeps the workspace of a running job equal to the working tree. What has arrived counts as sent for the
// write-back, so the Result must not be used until Close.
type Follower struct {
	result    *Result
	options   FollowOptions
	stream    io.ReadWriter
	receipts  chan *pb.EditReceipt // from Serve
	readError error                // may be read once receipts is closed

	mu        sync.Mutex // see beginTurn
	view      *view
	monitor   *monitor
	seenGit   []tree.File
	isSkipped map[bundle.Skipped]bool // the names that cannot be sent, and that the user was told of
	refusals  map[string]*refusal     // of the names that the worker has left alone
	copied    [][]byte                // the ids of the command's versions that the next edit may replace
	failure   error                   // of the last delivery
	warnedAt  time.Time

	toldSkips        map[bundle.Skipped]bool // of the last write-back
	writeBackFailure error                   // likewise

	knowsWorkspace  bool   // it has joined others, and has read the journal's first entry
	endHook         func() // nil unless it is a git hook that has joined others
	endInclusion    func() // nil until it has announced an --include
	hasWarnedOfHook bool   // of another command, which keeps .git as it is
	isGitRefused    bool   // the last edit of .git
	mayHaveOtherGit bool   // the worker's .git may differ from this command's, although that has not changed
}

type refusal struct {
	reason string
	isTold bool
	// isRepeated means that the user is told at each line. Otherwise the worker does that, or the name is in .git.
	isRepeated bool
}

// Follow returns a follower that sends edits to the stream of client.Console.Edits.
func (r *Result) Follow(stream io.ReadWriter, o FollowOptions) *Follower {
	r.files = tree.Patch(r.files, nil)
	r.gitFiles = tree.Patch(r.gitFiles, nil)
	r.isFollowed = true
	r.inclusions = []inclusion{{Job: o.Job, Patterns: r.options.Include}}
	f := &Follower{
		result: r, options: o, stream: stream, receipts: make(chan *pb.EditReceipt),
		view: r.newView(), seenGit: r.gitFiles, isSkipped: map[bundle.Skipped]bool{}, refusals: map[string]*refusal{},
	}
	f.monitor = newMonitor(f.view, o)
	f.noteKept(r.keptTimes)
	for _, s := range r.skipped {
		f.isSkipped[s] = true
	}
	if !o.Joins {
		o.Journal.addEntry(journalEntry{IsComplete: true, Files: r.files, GitFiles: r.gitFiles, KeptTimes: r.keptTimes})
	}
	return f
}

// noteKept records the ignored sources that the workspace has kept from an earlier session.
func (f *Follower) noteKept(times map[string]int64) {
	f.result.keptTimes = times
	for name := range times {
		f.view.unlisted[name] = true
	}
}

// Run delivers edits as they are made, until ctx ends.
func (f *Follower) Run(ctx context.Context) {
	for ctx.Err() == nil {
		endTurn := f.beginTurn(ctx)
		startedAt := time.Now()
		f.deliverEdits(ctx, false)
		endTurn()
		restsUntil := time.Now().Add(min(time.Since(startedAt), maxRest))
		f.monitor.awaitChange(ctx)
		_ = retry.Sleep(ctx, max(settleDelay, time.Until(restsUntil))) // the loop sees that ctx has ended
	}
}

// Deliver returns once all that was saved before the call has arrived, or the user has been told otherwise.
func (f *Follower) Deliver(ctx context.Context) {
	defer f.beginTurn(ctx)()
	if f.options.WarnsAtEachLine {
		f.warnedAt = time.Time{}
		for _, r := range f.refusals {
			r.isTold = r.isTold && !r.isRepeated
		}
	}
	f.deliverEdits(ctx, true)
}

// Close waits for a delivery, which ends with its context and the stream. Run and Serve must have returned. It returns
// why the last write-back has failed, if it has.
func (f *Follower) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stateLockTimeout)
	defer cancel()
	defer f.beginTurn(ctx)() // a write-back after this must know of all that the worker has got
	if f.endHook != nil {
		f.endHook()
	}
	if f.endInclusion != nil {
		f.endInclusion()
	}
	f.monitor.closeWatcher()
	f.result.isFollowed = false
	return f.writeBackFailure
}

func (f *Follower) deliverWithRetries(ctx context.Context, isThorough bool) (err error) {
	for range maxTries {
		err = f.deliverOnce(ctx, isThorough)
		if !mayPass(err) {
			break
		}
	}
	return err
}

// deliverEdits is called during a turn.
func (f *Follower) deliverEdits(ctx context.Context, isThorough bool) {
	if ctx.Err() != nil {
		return
	}
	err := f.deliverWithRetries(ctx, isThorough)
	switch {
	case ctx.Err() != nil, errors.Is(err, console.ErrClosed): // the command has ended
	case err != nil:
		if f.failure == nil || err.Error() != f.failure.Error() || time.Since(f.warnedAt) > repeatWarningDelay {
			f.failure, f.warnedAt = err, time.Now()
			f.options.Failed(err)
		}
	case f.failure != nil:
		f.failure = nil
		f.options.Note("your edits reach the command again")
	}
	f.reportRefusals(ctx)
}

// reportRefusals names the files that the worker has left alone, unless the user has been told.
func (f *Follower) reportRefusals(ctx context.Context) {
	untold := f.listRefused(func(r *refusal) bool { return !r.isTold })
	for _, s := range untold {
		f.refusals[s.Name].isTold = true
	}
	if len(untold) > 0 && ctx.Err() == nil {
		f.options.Refused(untold)
	}
}

func (f *Follower) deliverOnce(ctx context.Context, isThorough bool) error {
	if err := f.announceInclusion(ctx); err != nil {
		return err
	}
	f.noteEndedInclusions(ctx)
	startedAt := time.Now()
	hints, err := f.monitor.collectHints(ctx, isThorough)
	if isThorough {
		hints.retried = f.listRetried()
		hints.names = append(hints.names, hints.retried...)
	}
	hints.needsListing = hints.needsListing || f.hasOutdatedUnlisted(isThorough)
	if err == nil && (hints.needsListing || len(hints.names) > 0) {
		err = f.deliverFiles(ctx, hints)
	}
	needsGit := hints.hasGitChanged || (f.mayHaveOtherGit && isThorough)
	switch {
	case err != nil || !needsGit:
	case f.endHook == nil && f.options.Journal.isMarkHeld(ctx, hookMark):
		f.mayHaveOtherGit = true
		if isThorough && (f.options.WarnsAtEachLine || !f.hasWarnedOfHook) {
			f.hasWarnedOfHook = true
			f.options.Note("warning: git on the worker shows what your running git hook sees, until that has ended")
		}
	default:
		err = f.deliverGit(ctx)
		f.mayHaveOtherGit = err != nil || f.isGitRefused
	}
	if err != nil {
		f.monitor.restoreHints(hints)
		return err
	}
	f.view.seenAt = startedAt
	return nil
}

// listRetried returns the refused sources and deletions to send again, since the command may have made way for them.
func (f *Follower) listRetried() (names []string) {
	var bytes int64
	for _, name := range slices.Sorted(maps.Keys(f.refusals)) {
		cost := int64(entryCost)
		if file := tree.Find(f.view.files, name); file != nil {
			cost += file.Size
		}
		if !tree.IsInGit(name) && !f.view.unlisted[name] && bytes+cost <= maxRetriedBytes {
			bytes += cost
			names = append(names, name)
		}
	}
	return names
}

// listRefused returns some of the names that the worker has left alone.
func (f *Follower) listRefused(isWanted func(*refusal) bool) (refused []bundle.Skipped) {
	retried := f.listRetried()
	for _, name := range slices.Sorted(maps.Keys(f.refusals)) {
		r := f.refusals[name]
		reason := r.reason
		if _, isRetried := slices.BinarySearch(retried, name); !isRetried && isFileOrLink(tree.Find(f.view.files, name)) {
			reason += "; then save yours again"
		}
		if isWanted(r) {
			refused = append(refused, bundle.Skipped{Name: name, Reason: reason})
		}
	}
	return refused
}

// deliverFiles looks again if it has found new directories, since those were not watched during the first look, and
// if it has copied versions of the command's, which the user's then replace.
func (f *Follower) deliverFiles(ctx context.Context, hints *changeHints) error {
	for round := 1; ; round++ {
		now, err := f.listHinted(ctx, hints)
		if err != nil {
			return err
		}
		now.retried = hints.retried
		changes, err := f.sendListing(ctx, now, &f.result.files)
		if err != nil {
			return err
		}
		f.view.files = tree.Patch(f.view.files, changes)
		f.reportSkipped(now.skipped)
		hasNewDirs := false
		if now.isComplete {
			f.view.unlisted = now.unlisted
			f.result.unlisted = now.unlisted
			f.reportUnlisted()
			hasNewDirs = f.monitor.watchDirs()
		}
		hints.retried = nil
		if len(f.copied) > 0 && round <= maxTries { // the command may keep writing
			hints.retried = slices.Sorted(maps.Keys(f.refusals))
		}
		if !hasNewDirs && len(hints.retried) == 0 {
			return nil
		}
		hints.needsListing = true
		hints.hasGitChanged = hints.hasGitChanged || hasNewDirs // one of them may be a repository
	}
}

// hasOutdatedUnlisted reports whether the user has changed a file that no save reaches any more. The monitor passes over
// ignored files. Only a thorough delivery looks again at a file that the user has been warned of.
func (f *Follower) hasOutdatedUnlisted(isThorough bool) bool {
	for name := range f.view.unlisted {
		if (isThorough || f.refusals[name] == nil) && f.result.isOutdated(name) {
			return true
		}
	}
	return false
}

// reportUnlisted names the files that the job has got, and that no save reaches any more. Their conflicts are over.
func (f *Follower) reportUnlisted() {
	const heldReason = "git ignores it or has done so, and weir holds your newer version; git add -f sends that"
	var ignored []bundle.Skipped
	for _, name := range slices.Sorted(maps.Keys(f.view.unlisted)) {
		last := f.refusals[name]
		delete(f.refusals, name)
		switch {
		case f.result.isIncluded(name):
		case f.result.isOutdated(name):
			f.refusals[name] = &refusal{reason: heldReason, isRepeated: true, isTold: last != nil && last.isTold}
		case isFileOrLink(f.result.findSent(name)) && f.view.wasIgnoredInTree(name):
			ignored = append(ignored, bundle.Skipped{Name: name, Reason: "git now ignores it, so your later saves stay here"})
		}
	}
	f.reportSkipped(ignored)
}

func (f *Follower) listHinted(ctx context.Context, hints *changeHints) (*listing, error) {
	if hints.needsListing {
		return f.listHolding(ctx)
	}
	return f.view.listNames(ctx, hints.names, f.listHolding)
}

func (f *Follower) reportSkipped(skipped []bundle.Skipped) {
	var held []string
	var others []bundle.Skipped
	for _, s := range skipped {
		switch {
		case f.isSkipped[s]:
		case s.Reason == tree.HeldReason:
			held = append(held, s.Name)
		default:
			others = append(others, s)
		}
		f.isSkipped[s] = true
	}
	if len(held) > 0 {
		f.options.Held(held)
	}
	if len(others) > 0 {
		f.options.Refused(others)
	}
}

// deliverGit brings the export up to date, which the tree's other commands share, and sends what the job lacks of it.
func (f *Follower) deliverGit(ctx context.Context) error {
	now, release, err := f.listExport(ctx)
	if err != nil {
		return err
	}
	defer release()
	changes, err := f.sendListing(ctx, now, &f.result.gitFiles)
	refused, isRefused := errors.AsType[*editError](err)
	if isRefused && !f.isGitRefused {
		f.options.Note(fmt.Sprintf("warning: the command's git does not follow yours: %v", refused))
	}
	f.isGitRefused = isRefused
	if isRefused {
		return nil
	}
	if err == nil {
		f.seenGit = tree.Patch(f.seenGit, changes)
	}
	return err
}
