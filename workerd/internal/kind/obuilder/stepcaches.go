//go:build linux

package obuilder

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// stepCaches are the private copies of the caches of one run step.
type stepCaches struct {
	names   []string
	drafts  []container.CacheDraft
	secrets [][]byte

	wasDiskFull bool // it has failed, and has reported a disk that was full
}

// finish keeps or discards the step's changes, given its error. It returns a line for each cache that lacks them.
func (s *stepCaches) finish(stepErr error) (notes []string, err error) {
	why := s.explainDiscard(stepErr)
	for i, draft := range s.drafts {
		if why != "" {
			notes = append(notes, fmt.Sprintf(logtext.Cache+"%s: left as it was, since %s", s.names[i], why))
			err = errors.Join(err, draft.Discard())
			continue
		}
		err = errors.Join(err, draft.Commit())
		if path := draft.Conflict(); path != "" {
			notes = append(notes, fmt.Sprintf(logtext.Cache+"%s: this step's changes are dropped, "+
				"since the cache has changed meanwhile: conflict in %.200q",
				s.names[i], mask.String(path, s.secrets...)))
		}
	}
	return notes, err
}

// explainDiscard says why the step may have left locks or half-written files, or returns "". Tools expect their
// builds to fail, but not to be killed or to run out of space.
func (s *stepCaches) explainDiscard(stepErr error) string {
	failure, isFailure := errors.AsType[*jobfault.Failure](stepErr)
	_, isOnFullDisk := errors.AsType[*diskspace.FullError](stepErr)
	switch {
	case stepErr == nil:
		return ""
	case isOnFullDisk || s.wasDiskFull:
		return "the disk was full"
	case !isFailure || failure.NotStarted:
		return "the step did not run to its end"
	case failure.MemoryKill != 0 || failure.ExitCode == 128+int(syscall.SIGKILL) || failure.ExitCode == 128+int(syscall.SIGTERM):
		return "the step was killed"
	}
	return ""
}

// cacheUse is a cache of one of a build's steps.
type cacheUse struct {
	scope, name string
	result      string // the step's id
}

// dropLargeCaches removes the build's caches that took over a tenth of the disk when it began, and reports whether
// there were any. Their steps must run again to refill them. Call it after the build.
func (b *build) dropLargeCaches(began time.Time) (hasDropped bool, err error) {
	var dropped []cacheUse
	for _, use := range b.cacheUses {
		isDropped := slices.ContainsFunc(dropped, func(d cacheUse) bool { return d.scope == use.scope && d.name == use.name })
		if !isDropped {
			var fault error
			isDropped, fault = b.Store().DropLargeCache(use.scope, use.name, began)
			err = errors.Join(err, fault)
			if isDropped {
				dropped = append(dropped, use)
				err = errors.Join(err, b.Log.WriteNote(logtext.Cache+"%s: emptied, since it took over a tenth of the full disk", use.name))
			}
		}
		if isDropped {
			err = errors.Join(err, b.RetireResult(use.result))
		}
	}
	return len(dropped) > 0, err
}
