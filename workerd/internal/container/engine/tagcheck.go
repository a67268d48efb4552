//go:build linux

package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// A container uses the image that its tag names now. The stored image runs unless the registry names another
// digest within tagCheckTimeout, so that an outage fails no job. Once the tag is known to have moved, the job
// waits for the new image as it would with --pull.

// tagCheckTimeout outlasts a dead first name server, which costs 5 s each for the registry and its token service.
const tagCheckTimeout = 15 * time.Second

// tagAnswer is what a registry has said about a tag.
type tagAnswer struct {
	digest string // see container.Image.TagDigest; "": the registry has not been asked
	asked  time.Time
}

// storedImage is a stored image of a tag, which is pinned while its tag is checked.
type storedImage struct {
	result
	id string
}

// tagDigest returns the digest that the tag named when it led to this image.
func (i storedImage) tagDigest() string { return cmp.Or(i.Image.TagDigest, i.Image.Digest) }

// obtainCurrentBase returns the image that a tag names now, or the one that the job's workspace keeps.
func (s *Session) obtainCurrentBase(ctx context.Context, tag string, r ImageRequest) (Base, error) {
	if r.KeptDigest != "" {
		if kept, isStored := s.pinImage(s.findDigest(tag, r.KeptDigest)); isStored {
			defer s.unpinResult(kept.id)
			return s.applyBaseStep(ctx, tag, r, kept.makeStep(r, "for this workspace; --pull resolves it again"))
		}
	}
	id, last := s.lastResolved(tag)
	if last.Outdated {
		return s.fetchCurrentBase(ctx, tag, r)
	}
	stored, isStored := s.pinImage(id)
	if !isStored {
		return s.fetchCurrentBase(ctx, tag, r)
	}
	step, err := s.checkTag(ctx, tag, r, stored)
	if err == nil && step.ID == stored.id {
		defer s.unpinResult(stored.id)
	} else { // The pruner may need the old image's room for the new one.
		s.unpinResult(stored.id)
	}
	if err != nil {
		return Base{}, err
	}
	return s.applyBaseStep(ctx, tag, r, step)
}

// fetchCurrentBase is obtainCurrentBase for a tag whose last image is not stored.
func (s *Session) fetchCurrentBase(ctx context.Context, tag string, r ImageRequest) (Base, error) {
	step, err := s.chooseBase(ctx, tag, r)
	if err != nil {
		return Base{}, err
	}
	base, err := s.applyBaseStep(ctx, tag, r, step)
	if err != nil || !step.usesStoredImage() {
		return base, err
	}
	// The job has joined another job's download, which may have begun before the tag moved.
	step, err = s.checkTag(ctx, tag, r, storedImage{result{Image: base.Image, Created: time.Now()}, base.ID})
	if err != nil || step.ID == base.ID {
		return base, err
	}
	if err := s.Log.WriteNote("[%s%s]", r.Ref, logtext.TagHasMoved); err != nil {
		return Base{}, err
	}
	return s.applyBaseStep(ctx, tag, r, step)
}

// checkTag asks the registry about a tag, and returns the step that finds the stored image or fetches the new one.
func (s *Session) checkTag(ctx context.Context, tag string, r ImageRequest, stored storedImage) (*baseStep, error) {
	keepStored := func(why string) (*baseStep, error) {
		age := formatAge(time.Since(stored.resolvedAt()))
		return stored.makeStep(r, age+" ago"), s.Log.WriteNote("[using the stored image of %s, since %s]", r.Ref, why)
	}
	answer, err := s.findAnswer(ctx, r, stored)
	_, isMissing := errors.AsType[*container.MissingTagError](err)
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case isMissing:
		return nil, describeDeletedTag(r.Ref, stored.Image)
	case err != nil:
		return keepStored(fmt.Sprintf("its tag could not be checked: %s", err))
	case answer.digest == stored.tagDigest():
		s.confirmImage(stored.id, answer.asked)
		return stored.makeStep(r, "just now"), nil
	}

	lacksPlatform := fmt.Sprintf("its tag has moved to %s, which has no image for %s", answer.digest, cmp.Or(r.Platform, platform.Native()))
	if s.isIndexSkipped(stored.id, r.Platform, answer.digest) {
		return keepStored(lacksPlatform)
	}
	image, err := s.readIndex(ctx, r, stored.id, answer.digest)
	_, hasNoImage := errors.AsType[*container.MissingPlatformError](err)
	if hasNoImage || (image.IsFallback && isNative(stored.Image)) {
		if err := s.skipIndex(stored.id, r.Platform, answer.digest); err != nil {
			return nil, fmt.Errorf("record the digest of image %s: %w", r.Ref, err)
		}
		return keepStored(lacksPlatform)
	}
	if err != nil {
		return nil, err
	}
	step := newBaseStep(r.Checks.fetcher.ForPlatform(r.Platform), tag, r)
	s.aimAtImage(step, tag, r, image, answer.asked)
	return step, nil
}

// askForTag returns the digest that a tag names now. It waits for no outage.
func (e *Engine) askForTag(ctx context.Context, r ImageRequest) (answer tagAnswer, err error) {
	if r.privateTag.digest != "" {
		return r.privateTag, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, e.tagCheckTimeout, fmt.Errorf("the registry has not answered within %v", e.tagCheckTimeout))
	defer cancel()
	answer.asked = time.Now()
	answer.digest, err = r.Checks.fetcher.WithoutWaiting().FindTagDigest(ctx, r.Ref, r.Logins)
	return answer, err
}

func describeDeletedTag(ref string, stored container.Image) error {
	return jobfault.Failed("image %s no longer exists in its registry: push it again, or name this worker's stored image as %[1]s@%s",
		ref, stored.Digest)
}

// makeStep returns the step that finds the image. resolved completes "resolved ..." in the log.
func (i storedImage) makeStep(r ImageRequest, resolved string) *baseStep {
	return &baseStep{Step: Step{ID: i.id, cacheHitNote: describeResolution(r.Ref, i.Image.Digest, resolved)}}
}

// pinImage keeps a stored image from being pruned. It reports false if the image is not stored.
func (e *Engine) pinImage(id string) (storedImage, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.index.images[id]
	if x == nil {
		return storedImage{}, false
	}
	x.pins++
	return storedImage{x.result, id}, true
}

// confirmImage notes that a pinned image's tag still named it at a time. That is not worth a write to the disk.
func (e *Engine) confirmImage(id string, at time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if x := e.index.entries[id]; !x.Outdated && at.After(x.Resolved) {
		x.Resolved = at
	}
}
