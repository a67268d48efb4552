//go:build linux

package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// A base image is stored as the result of a step that fetches it. The same reference, such as debian:12, may lead
// to different images over time. A container checks its tag: see tagcheck.go. The build of a spec uses the image
// that the reference led to last, unless it asks for a pull.
//
// In this file, tag is not the text of a tag. It is an id computed from the reference, the platform and whether
// the image is private, and it groups the stored images of that reference. A fallback is a 32-bit image that was
// taken because the registry had no native one. A renewal asks whether the registry has a better one by now.

// ImageRequest names a base image.
type ImageRequest struct {
	Ref    string
	Logins *logins.Set // the job's registry logins, in addition to the machine's own
	container.Options

	// KeptDigest is the Image.Digest that a container's workspace has. If that image is stored, and Pull is not
	// set, the container uses it without a check of the tag.
	KeptDigest string
	// Checks is what CheckTags has returned for the job. It may be nil.
	Checks *TagChecks

	// isForContainer turns on the check of the tag. It also lets a reference NAME@DIGEST use the image that was
	// stored for NAME, if it has that digest. The ids of a spec's steps must not depend on which images are stored.
	isForContainer bool
	privateTag     tagAnswer // set for a private image
}

func (r ImageRequest) isPinned() bool { return strings.Contains(r.Ref, "@") }

// Base is a stored base image.
type Base struct {
	container.Image
	ID   string // id of the image's tree in the store
	Name string // NAME@DIGEST
	// Platform is what the image's commands must run as; "": none was asked for, or it does not apply.
	Platform platform.Name
}

// UseImage returns a base image, which it fetches first unless it is already stored.
func (s *Session) UseImage(ctx context.Context, r ImageRequest) (Base, error) {
	defer phase.Begin(ctx, phase.Pulling)()
	if err := s.Log.WriteNote("(from %s)", r.Ref); err != nil {
		return Base{}, err
	}
	if r.Checks == nil {
		r.Checks = s.newTagChecks()
	}
	var err error
	if r.privateTag, err = s.askForPrivateTag(ctx, r); err != nil {
		return Base{}, err
	}
	var base Base
	switch {
	case r.privateTag.digest != "":
		base, err = s.obtainGrantedBase(ctx, privateKind, r, s.checkAccess)
	case s.areLoginsLimited: // These ids have only images that were fetched without a login.
		base, err = s.obtainBase(ctx, s.choosePublicKind(), r)
	default:
		base, err = s.obtainGrantedBase(ctx, s.choosePublicKind(), r, s.checkPublicAccess)
	}
	if err == nil {
		err = base.applyPlatform(r)
	}
	if err == nil && base.Platform != r.Platform {
		err = s.Log.WriteNote("[--platform %s does not apply: the digest names an image for %s]", r.Platform, base.findOwnPlatform())
	}
	if other := base.describeMismatch(); err == nil && other != "" {
		err = s.Log.WriteNote("[%s]", other)
	}
	return base, err
}

// choosePublicKind returns the kind of the images that need no login of a job.
func (e *Engine) choosePublicKind() string {
	if e.areLoginsLimited {
		return "public base"
	}
	return "base"
}

// obtainBase finds a stored image or fetches it. kind goes into the image's id, which keeps private
// and public images apart.
func (s *Session) obtainBase(ctx context.Context, kind string, r ImageRequest) (Base, error) {
	kind = addPlatformToKind(kind, r.Platform)
	tag := ComputeID(kind, r.Ref)
	if r.isForContainer && !r.isPinned() && !r.Pull {
		return s.obtainCurrentBase(ctx, tag, r)
	}
	step, err := s.chooseBase(ctx, tag, r)
	if err != nil {
		return Base{}, err
	}
	name, digest, isPinned := strings.Cut(r.Ref, "@")
	if isPinned && r.isForContainer {
		step.ID = cmp.Or(s.findDigest(ComputeID(kind, name), digest), step.ID)
	}
	base, err := s.applyBaseStep(ctx, tag, r, step)
	wantsNative := r.Platform == "" || r.Platform == platform.Native()
	if err != nil || !wantsNative || isPinned {
		return base, err
	}
	if step.usesStoredImage() && mayBeFallback(base.Image) {
		return s.renewFallback(ctx, tag, r, base)
	}
	return base, nil
}

// applyBaseStep finds or fetches an image, and records what the registry has said about its tag.
func (s *Session) applyBaseStep(ctx context.Context, tag string, r ImageRequest, step *baseStep) (Base, error) {
	err := s.ApplyStep(ctx, step.Step)
	for errors.Is(err, errRenewal) && !step.isRenewal { // This job had joined a download that waits for nothing.
		err = s.ApplyStep(ctx, step.Step)
	}
	if err != nil {
		return Base{}, err
	}
	if !step.resolved.IsZero() {
		if err := s.moveTag(tag, step.ID, step.image, step.resolved); err != nil {
			return Base{}, fmt.Errorf("record the digest of image %s: %w", r.Ref, err)
		}
	}
	name, _, _ := strings.Cut(r.Ref, "@")
	s.mu.Lock()
	stored := s.index.entries[step.ID].result
	s.mu.Unlock()
	if step.image.IsFallback && stored.Outdated {
		err = s.Log.WriteNote("[the tag has no native image now: only this job uses its 32-bit one]")
	}
	return Base{Image: stored.Image, ID: step.ID, Name: name + "@" + stored.Image.Digest}, err
}

// baseStep is the step that fetches a base image, or finds it in the store.
type baseStep struct {
	Step
	image      container.Image // what the tag has resolved to; zero: the step resolves it
	resolved   time.Time       // when this build resolved the tag at the registry; zero if it did not need to
	isRenewal  bool            // the job has a stored image that it can use if this step fails
	hasFetched bool            // this build has run the step itself
}

// usesStoredImage reports whether an applied step has got its image without asking the registry.
func (s *baseStep) usesStoredImage() bool { return s.resolved.IsZero() && !s.hasFetched }

// describeResolution returns the log's line about an image. Clients read the digest from it.
func describeResolution(ref, digest, when string) string {
	return fmt.Sprintf("%s is %s (resolved %s)\n", ref, digest, when)
}

// chooseBase decides which image a reference resolves to. tag is the id of the first image that was
// fetched for the reference. Later images for the same reference have their digest in their id, so
// that steps on different images share no results.
func (s *Session) chooseBase(ctx context.Context, tag string, r ImageRequest) (*baseStep, error) {
	fetcher := r.Checks.fetcher.ForPlatform(r.Platform)
	id, last := s.lastResolved(tag)
	step := newBaseStep(fetcher, tag, r)
	switch {
	case strings.Contains(r.Ref, "@sha256:"): // A digest always names the same image.
	case r.Pull || last.Outdated:
		// Outdated means that the tag has moved to a newer image, which has since been pruned.
		asked := time.Now()
		image, err := fetcher.Describe(ctx, r.Ref, r.Logins, s.Log)
		if err != nil {
			return nil, err
		}
		s.aimAtImage(step, tag, r, image, asked)
	case id != "":
		step.ID = id
		step.image = last.Image
		step.cacheHitNote = describeResolution(r.Ref, last.Image.Digest, formatAge(time.Since(last.resolvedAt()))+" ago; --pull resolves it again")
	}
	return step, nil
}

// newBaseStep returns a step that fetches the first image of a tag.
func newBaseStep(fetcher container.Fetcher, tag string, r ImageRequest) *baseStep {
	step := &baseStep{Step: Step{ID: tag}}
	step.fetch = func(ctx context.Context, dir string, log io.Writer) (result, error) {
		ref := r.Ref
		if step.image.Digest != "" {
			ref += "@" + step.image.Digest
		}
		img, err := fetcher.Fetch(ctx, ref, r.Logins, dir, log)
		if err != nil && step.isRenewal {
			return result{}, fmt.Errorf("%w: %w", errRenewal, err)
		}
		if err != nil {
			return result{}, err
		}
		step.hasFetched = true
		if step.image.Digest != "" { // The digest of a manifest says nothing about the index.
			img.TagDigest = step.image.TagDigest
			img.IsFallback = step.image.IsFallback
		}
		known := fmt.Sprintf("%s is %s", r.Ref, img.Digest)
		_, err = fmt.Fprintf(log, "%s (resolved just now)\n", known)
		// Store only this line as the step's log. Later builds do not need the messages about
		// registry outages. moveTag decides whether later jobs get a fallback that this job has resolved.
		return result{Image: img, Tag: tag, Outdated: img.IsFallback && !step.resolved.IsZero(), log: known + "\n"}, err
	}
	return step
}

// aimAtImage makes a step find or fetch the image to which its tag has just resolved.
func (e *Engine) aimAtImage(step *baseStep, tag string, r ImageRequest, image container.Image, resolved time.Time) {
	step.image = image
	step.resolved = resolved
	step.ID = cmp.Or(e.findDigest(tag, image.Digest), ComputeID("resolved base", []string{tag, image.Digest}))
	step.cacheHitNote = describeResolution(r.Ref, image.Digest, "just now")
}

func (r result) resolvedAt() time.Time { return cmp.Or(r.Resolved, r.Created) }

// hasTag reports whether a result is an image that a tag points or once pointed to.
func (r result) hasTag(id, tag string) bool { return id == tag || r.Tag == tag }

// lastResolved returns the stored image that a tag most recently resolved to. id is "" if no image
// of the tag is stored.
func (e *Engine) lastResolved(tag string) (id string, last result) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for other, x := range e.index.images {
		if !x.hasTag(other, tag) {
			continue
		}
		if id == "" || x.supersedes(last) {
			id = other
			last = x.result
		}
	}
	return id, last
}

// supersedes reports whether r is a more recent image of a tag than other. An outdated image ranks
// below every current one.
func (r result) supersedes(other result) bool {
	if r.Outdated != other.Outdated {
		return other.Outdated
	}
	return r.resolvedAt().After(other.resolvedAt())
}

// findDigest returns the id of the tag's stored image that has the given digest, or "" if there is
// none.
func (e *Engine) findDigest(tag, digest string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	for id, x := range e.index.images {
		if x.hasTag(id, tag) && x.Image.Digest == digest {
			return id
		}
	}
	return ""
}

// moveTag records that at the time at, the tag resolved to the image with the id current. It does
// nothing if a later answer of the registry is already recorded, or if a fallback would displace a
// native image. The tag's other images stay until they are pruned.
func (e *Engine) moveTag(tag, current string, image container.Image, at time.Time) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var images []string
	for id, x := range e.index.images {
		if x.hasTag(id, tag) {
			if x.Resolved.After(at) && x.Resolved.Before(time.Now()) {
				// A recorded time in the future does not count: it means that the clock was set
				// back.
				return nil
			}
			if image.IsFallback && !x.Outdated && isNative(x.Image) {
				return nil
			}
			images = append(images, id)
		}
	}
	for _, id := range images {
		x := e.index.entries[id]
		x.Outdated = id != current
		if !x.Outdated {
			x.Resolved = at
			x.Image.TagDigest = image.TagDigest
			x.Image.IsFallback = image.IsFallback
		}
		if err := e.index.rewriteResult(id); err != nil {
			return err
		}
	}
	return nil
}

// formatAge rounds an age to its largest unit.
func formatAge(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return max(0, d).Round(time.Second).String()
}
