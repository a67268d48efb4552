//go:build linux

package engine

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// A job prepares its containers one after another. It checks all their tags before that, so that a silent
// registry costs it tagCheckTimeout only once.

// TagChecks is what the checks of one job's tags have found out.
type TagChecks struct {
	fetcher container.Fetcher       // knows which mirrors were silent
	early   map[string]*earlyAnswer // by ImageRequest.Ref
}

// earlyAnswer is the result of a check in CheckTags.
type earlyAnswer struct {
	tagAnswer
	err error
}

func (e *Engine) newTagChecks() *TagChecks {
	return &TagChecks{fetcher: e.fetcher.ForJob(), early: map[string]*earlyAnswer{}}
}

// CheckTags checks the tags of a job's containers at the same time. The requests must have the same logins.
// The result is for ImageRequest.Checks.
func (e *Engine) CheckTags(ctx context.Context, requests []ImageRequest) *TagChecks {
	defer phase.Begin(ctx, phase.Pulling)()
	checks := e.newTagChecks()
	var asking sync.WaitGroup
	for _, r := range requests {
		if checks.early[r.Ref] != nil || !e.needsCheck(r) {
			continue
		}
		r.Checks = checks
		answer := &earlyAnswer{}
		checks.early[r.Ref] = answer
		asking.Go(func() { answer.tagAnswer, answer.err = e.askForTag(ctx, r) })
	}
	asking.Wait()
	return checks
}

// needsCheck reports whether a container would now begin with the check of a public tag.
func (e *Engine) needsCheck(r ImageRequest) bool {
	if r.isPinned() || r.Pull {
		return false
	}
	tag := ComputeID(addPlatformToKind(e.choosePublicKind(), r.Platform), r.Ref)
	id, last := e.lastResolved(tag)
	keepsImage := r.KeptDigest != "" && e.findDigest(tag, r.KeptDigest) != ""
	return id != "" && !last.Outdated && !keepsImage
}

// findAnswer returns the answer of the job's early check, unless the worker may know better by now.
// Without such an answer, it asks the registry.
func (e *Engine) findAnswer(ctx context.Context, r ImageRequest, stored storedImage) (tagAnswer, error) {
	early := r.Checks.early[r.Ref]
	if early == nil || r.privateTag.digest != "" {
		return e.askForTag(ctx, r)
	}
	// A recorded time in the future means that the clock was set back.
	isNewer := func(at time.Time) bool { return at.After(early.asked) && !at.After(time.Now()) }
	_, isMissing := errors.AsType[*container.MissingTagError](early.err)
	namesOtherImage := early.err == nil && early.digest != stored.tagDigest()
	switch {
	case isNewer(stored.Resolved):
		return tagAnswer{digest: stored.tagDigest(), asked: stored.Resolved}, nil
	case isNewer(stored.Created) && (isMissing || namesOtherImage): // Its download may have begun before the check, or after it.
		return e.askForTag(ctx, r)
	}
	return early.tagAnswer, early.err
}
