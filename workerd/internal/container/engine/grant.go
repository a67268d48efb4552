//go:build linux

package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// A stored image may have been fetched with a login that a later job lacks. That job gets the image only if the
// registry grants it that exact digest.

// privateKind is the kind of the images that need a job's login. Jobs without a login never look up their ids.
const privateKind = "private base"

// askForPrivateTag checks the job's login for an image. The answer has no digest if the image is not private.
func (s *Session) askForPrivateTag(ctx context.Context, r ImageRequest) (answer tagAnswer, err error) {
	answer.asked = time.Now()
	answer.digest, err = s.fetcher.FindPrivateDigest(ctx, r.Ref, r.Logins, s.Log)
	if _, isMissing := errors.AsType[*container.MissingTagError](err); isMissing && r.isForContainer && !r.isPinned() {
		if id, last := s.lastResolved(ComputeID(addPlatformToKind(privateKind, r.Platform), r.Ref)); id != "" {
			return answer, describeDeletedTag(r.Ref, last.Image)
		}
	}
	return answer, err
}

// obtainGrantedBase returns an image that check accepts. If the registry refuses the stored image, the tag
// may since have moved to one that it grants.
func (s *Session) obtainGrantedBase(
	ctx context.Context,
	kind string,
	r ImageRequest,
	check func(context.Context, ImageRequest, Base) error,
) (Base, error) {
	for {
		base, err := s.obtainBase(ctx, kind, r)
		if err != nil {
			return Base{}, err
		}
		if err = check(ctx, r, base); err == nil {
			return base, nil
		}
		if _, isDenied := errors.AsType[*jobfault.Failure](err); !isDenied || r.isPinned() || r.Pull {
			return Base{}, err
		}
		if err := s.Log.WriteNote("[the registry does not grant the stored image to this job: resolving %s again]", r.Ref); err != nil {
			return Base{}, err
		}
		r.Pull = true
	}
}

// checkAccess asks the registry whether the job's logins can fetch an image.
func (s *Session) checkAccess(ctx context.Context, r ImageRequest, base Base) error {
	name, _, _ := strings.Cut(r.Ref, "@")
	return r.Checks.fetcher.CheckAccess(ctx, name, base.Digest, r.Logins, s.Log)
}

// checkPublicAccess is checkAccess for a job without a login. The image may have been stored while the worker
// lent its own login to all jobs. The grant is stored with the image, since a registry counts the check as a pull.
func (s *Session) checkPublicAccess(ctx context.Context, r ImageRequest, base Base) error {
	s.mu.Lock()
	isPublic := s.index.entries[base.ID].IsPublic
	s.mu.Unlock()
	if isPublic || !s.fetcher.WithholdsLogin(ctx, r.Ref, r.Logins) {
		return nil
	}
	if err := s.checkAccess(ctx, r, base); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	x := s.index.entries[base.ID]
	if x.isRetired { // it has no file
		return nil
	}
	x.IsPublic = true
	if err := s.index.rewriteResult(base.ID); err != nil {
		return fmt.Errorf("record that image %s is public: %w", r.Ref, err)
	}
	return nil
}
