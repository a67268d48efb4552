//go:build linux

package engine

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// Some publishers add the platforms of a tag one by one. So a 32-bit image that a spec got for lack of a
// native one is never final: each later build asks whether the tag has moved, but waits for no outage.

const indexReadTimeout = 30 * time.Second

// errRenewal marks the failure of a download that would have replaced a fallback.
var errRenewal = errors.New("download the tag's new image")

// mayBeFallback reports whether an image that was stored without a platform is a fallback, or is a
// 32-bit image of a release that did not record that.
func mayBeFallback(img container.Image) bool {
	if img.IsFallback {
		return true
	}
	isFromOldRelease := img.TagDigest == ""
	return isFromOldRelease && !isNative(img) && img.Architecture == platform.Native32Bit().Architecture()
}

// isNative reports whether an index or the configuration says that an image is for this machine.
func isNative(img container.Image) bool {
	if img.TagDigest != "" && img.TagDigest != img.Digest {
		return !img.IsFallback
	}
	return img.Architecture == "" || img.Architecture == platform.Native().Architecture()
}

// renewFallback returns the image that a tag names now. After any error it returns the stored one.
func (s *Session) renewFallback(ctx context.Context, tag string, r ImageRequest, stored Base) (Base, error) {
	base, err := s.followTag(ctx, tag, r, stored)
	switch {
	case err == nil:
		return base, nil
	case ctx.Err() != nil:
		return Base{}, context.Cause(ctx)
	}
	return stored, s.Log.WriteNote("[keeping the stored 32-bit image, although its tag may have moved: %s]", err)
}

func (s *Session) followTag(ctx context.Context, tag string, r ImageRequest, stored Base) (Base, error) {
	asked := time.Now()
	image, err := s.describeIfMoved(ctx, r, stored.Image)
	switch {
	case err != nil || image.TagDigest == stored.TagDigest:
		return stored, err
	case image.Digest == stored.Digest:
		return stored, s.moveTag(tag, stored.ID, image, asked)
	}
	if err := s.Log.WriteNote("[that image has 32 bits, and its tag has moved: using the new image]"); err != nil {
		return Base{}, err
	}
	step := newBaseStep(r.Checks.fetcher.WithoutWaiting(), tag, r)
	step.isRenewal = true
	s.aimAtImage(step, tag, r, image, asked)
	return s.applyBaseStep(ctx, tag, r, step)
}

// describeIfMoved describes the image that a tag names now. It reads the index only if its digest is new.
func (s *Session) describeIfMoved(ctx context.Context, r ImageRequest, stored container.Image) (container.Image, error) {
	answer, err := s.askForTag(ctx, r)
	if err != nil || answer.digest == cmp.Or(stored.TagDigest, stored.Digest) {
		stored.TagDigest = answer.digest
		return stored, err
	}
	readCtx, cancel := context.WithTimeoutCause(ctx, indexReadTimeout,
		errors.New("the registry has not sent the index within "+indexReadTimeout.String()))
	defer cancel()
	return r.Checks.fetcher.WithoutWaiting().Describe(readCtx, r.Ref, r.Logins, io.Discard)
}
