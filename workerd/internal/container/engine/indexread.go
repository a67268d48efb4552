//go:build linux

package engine

import (
	"context"
	"errors"
	"time"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// Docker Hub counts each download of an index as a pull. So a worker reads the index of a moved tag only once, and
// keeps the answer with the tag's stored image. The functions here take the id of that image, which must be pinned.

// sharedReadTimeout is how long a job waits for another job's read. It then reads the index itself, so that
// each job waits for an unavailable registry under its own limit.
const sharedReadTimeout = 5 * time.Second

// indexRead is one job's read of an index.
type indexRead struct {
	digest   string
	platform platform.Name

	done  chan struct{}
	image container.Image // valid once done is closed, as is err
	err   error
}

// readIndex describes the image for a job in the index or manifest to which its tag has moved.
func (s *Session) readIndex(ctx context.Context, r ImageRequest, storedID, digest string) (container.Image, error) {
	own := &indexRead{digest: digest, platform: r.Platform, done: make(chan struct{})}
	defer close(own.done)
	if first := s.registerRead(storedID, own); first != own {
		select {
		case <-first.done:
			if first.hasAnswer() {
				return first.image, first.err
			}
		case <-time.After(sharedReadTimeout):
		case <-ctx.Done():
			return container.Image{}, context.Cause(ctx)
		}
	}
	own.image, own.err = r.Checks.fetcher.ForPlatform(r.Platform).DescribeTagDigest(ctx, r.Ref, digest, r.Logins, s.Log)
	return own.image, own.err
}

// hasAnswer reports whether a finished read holds for other jobs too.
func (r *indexRead) hasAnswer() bool {
	_, hasNoImage := errors.AsType[*container.MissingPlatformError](r.err)
	return r.err == nil || hasNoImage
}

func (r *indexRead) hasFailed() bool {
	select {
	case <-r.done:
		return !r.hasAnswer()
	default:
		return false
	}
}

// registerRead returns an earlier read of the same index that has not failed. Otherwise it records read, and returns it.
func (e *Engine) registerRead(storedID string, read *indexRead) *indexRead {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.index.entries[storedID]
	last := x.lastRead
	isSame := last != nil && last.digest == read.digest && last.platform == read.platform
	if !isSame || last.hasFailed() {
		x.lastRead = read
	}
	return x.lastRead
}

func (e *Engine) isIndexSkipped(storedID string, wanted platform.Name, digest string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.index.entries[storedID].SkippedIndexes[wanted] == digest
}

// skipIndex records that an index has no image that could replace the stored one.
func (e *Engine) skipIndex(storedID string, wanted platform.Name, digest string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	x := e.index.entries[storedID]
	if x.SkippedIndexes == nil {
		x.SkippedIndexes = map[platform.Name]string{}
	}
	x.SkippedIndexes[wanted] = digest
	return e.index.rewriteResult(storedID)
}
