//go:build linux

package obuilder

import (
	"context"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// The files of a commit all get one time, since the order in which git wrote them would make make regenerate
// committed files. That time is a new whole second. A shared copy may have an earlier one, but is never older than
// anything that a new copy would be newer than. Otherwise make would take another commit's outputs for this one's.

// copyTime is the time of a copy's files.
type copyTime struct {
	second      time.Time
	isBackdated bool // the second had begun before it was chosen
}

// commitCopy is a copy of a commit's files.
type commitCopy struct {
	result string
	copyTime
}

// chooseSecond returns the time for a copy from the checkout. A copy that directly follows another gets the same.
func (b *build) chooseSecond(ctx context.Context, c *buildState, isShared bool) copyTime {
	switch {
	case c.lastCopy.result == c.base:
		return c.lastCopy.copyTime
	case c.isNested: // Its files may go into a later build, whose results are not known yet.
	case isShared || b.isLargeCopyNext(ctx, c):
		second := b.checkout.chooseSecondAfter(b.findLastWrite(c))
		return copyTime{second: second, isBackdated: second.Before(time.Now())}
	}
	return copyTime{second: secondAfter(time.Now())}
}

// recordCommitCopy notes that the result so far is a copy, for which the build had chosen a second. If another
// build has made that result with a later time, the next copy must not be older.
func (b *build) recordCommitCopy(c *buildState, chosen copyTime) {
	actual := b.FindFileTime(c.base)
	if actual.After(chosen.second) {
		chosen.second = secondAfter(actual.Add(-time.Nanosecond))
	}
	c.lastCopy = commitCopy{result: c.base, copyTime: chosen}
}

func secondAfter(t time.Time) time.Time { return t.Truncate(time.Second).Add(time.Second) }

// waitUntilPast waits until new files would be newer than a copy's second. The kernel dates them by a clock that lags.
func waitUntilPast(ctx context.Context, second time.Time) error {
	const clockTick = 10 * time.Millisecond
	return retry.Sleep(ctx, min(time.Until(second.Add(clockTick)), time.Second+clockTick))
}

// isLargeCopyNext reports whether one of the copies that will get the current one's time may be shared.
func (b *build) isLargeCopyNext(ctx context.Context, c *buildState) bool {
	for _, step := range c.laterSteps {
		switch op := step.Op.(type) {
		case spec.Run:
			return false
		case spec.Copy:
			if op.From != "" {
				return false
			}
			m, err := b.checkout.scanOnce(ctx, op) // that step reports the error
			if err == nil && m.isOneLargeDir() {
				return b.CanShare(c.base)
			}
		}
	}
	return false
}

// findLastWrite returns a time after which no file was written that a later step may compare with a copy. All caches
// count, and not only the spec's, because a spec with other caches may reuse the copy's result.
func (b *build) findLastWrite(c *buildState) time.Time {
	if b.hasEmptyCache(c) { // A step may restore it.
		return time.Now()
	}
	cacheWrite := b.Store().(container.SharingStore).FindLastCacheWrite()
	stepEnd := b.FindLastStepEnd()
	if cacheWrite.After(stepEnd) {
		return cacheWrite
	}
	return stepEnd
}

// hasEmptyCache reports whether a later step has a cache that is empty, or cannot be read.
func (b *build) hasEmptyCache(c *buildState) bool {
	names := map[string]bool{}
	for _, step := range c.laterSteps {
		run, _ := step.Op.(spec.Run)
		for _, m := range run.Caches {
			names[m.ID] = true
		}
	}
	for name := range names {
		if !b.hasCachedFiles(b.findCacheScope(name, c.image.ForeignArchitecture()), name) {
			return true
		}
	}
	return false
}

func (b *build) hasCachedFiles(scope, name string) bool {
	draft, err := b.Store().Cache(scope, name, spec.User{})
	if err != nil {
		return false
	}
	defer func() { _ = draft.Discard() }() // nothing was written, and the next start removes what is left
	isEmpty, err := osfile.IsEmptyDir(draft.Dir())
	return err == nil && !isEmpty
}
