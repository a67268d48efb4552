package logview

import (
	"context"

	"github.com/weirbuild/weir/proto/failure"
)

// failureSearch is the search for a log's first error. All viewers share it.
type failureSearch struct {
	done    chan struct{}
	excerpt failure.Excerpt
	err     error
}

// Failure returns the first error in the log of an attempt that has ended. If ctx ends first, the
// search continues in the background, and a later call gets its result.
func (lg *Log) Failure(ctx context.Context) (failure.Excerpt, error) {
	l := lg.owner
	l.mu.Lock()
	if lg.search == nil && lg.ctx.Err() == nil {
		s := &failureSearch{done: make(chan struct{})}
		lg.search = s
		l.following.Go(func() {
			defer close(s.done)
			s.excerpt, s.err = lg.searchFailure(lg.ctx)
		})
	}
	s := lg.search
	l.mu.Unlock()
	if s == nil {
		return failure.Excerpt{}, context.Cause(lg.ctx)
	}
	select {
	case <-ctx.Done():
		return failure.Excerpt{}, ctx.Err()
	case <-s.done:
	}
	if s.err != nil { // the next call tries again
		l.mu.Lock()
		lg.search = nil
		l.mu.Unlock()
	}
	return s.excerpt, s.err
}

func (lg *Log) searchFailure(ctx context.Context) (failure.Excerpt, error) {
	for s := lg.State(); !s.Complete; s = lg.State() {
		if s.Err != nil {
			return failure.Excerpt{}, s.Err
		}
		select {
		case <-s.Changed:
		case <-ctx.Done():
			return failure.Excerpt{}, context.Cause(ctx)
		}
	}
	if err := lg.owner.searching.Acquire(ctx, 1); err != nil {
		return failure.Excerpt{}, err
	}
	defer lg.owner.searching.Release(1)
	var finder failure.Finder
	for offset := int64(0); !finder.IsDone() && ctx.Err() == nil; {
		data, err := lg.readBlock(ctx, offset, searchAhead)
		if err != nil {
			return failure.Excerpt{}, err
		}
		if len(data) == 0 {
			break
		}
		_, _ = finder.Write(data)
		offset += int64(len(data))
	}
	return finder.Excerpt(), ctx.Err()
}
