package transfer

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

const (
	// stallLimit is how long one upload may have the link to itself without an acknowledged piece.
	stallLimit         = 30 * time.Minute
	stallWarningDelay  = 5 * time.Minute
	stallCheckInterval = 5 * time.Second
	// slowLinkDelay is the part of stallLimit after which uploads start again with one piece at a time.
	// Parallel pieces all arrive at about the same time, which on a very slow link is after stallLimit.
	slowLinkDelay = 10 * time.Minute
)

var (
	errNoPieceStored = errors.New("no node or bucket has acknowledged a piece, as behind a link that loses large packets")
	errSlowLink      = errors.New("the link is too slow for parallel pieces")
)

// StallWatch ends a worker's uploads if none of them stores anything. Only an acknowledged piece counts as
// progress, because buffers in sockets and proxies take bytes that never arrive. The uploads share one
// link, so the limit grows with their number. Time without a session does not count.
type StallWatch struct {
	isConnected func() bool
	log         hclog.Logger

	mu        sync.Mutex
	uploads   []*watchedUpload
	hasWarned bool
	// parallel ends when the link turns out to be slow. It is renewed when no upload is left.
	parallel    context.Context
	endParallel context.CancelFunc
}

// watchedUpload is an upload under way. Its times count from its start, or from the worker's last stored piece.
type watchedUpload struct {
	giveUp  context.CancelCauseFunc
	stalled time.Duration
	share   time.Duration // its part of stalled: each moment is divided among the uploads of that moment
}

// NewStallWatch returns a StallWatch. isConnected reports whether the worker has a session with a leader.
func NewStallWatch(isConnected func() bool, log hclog.Logger) *StallWatch {
	s := &StallWatch{isConnected: isConnected, log: log}
	s.parallel, s.endParallel = context.WithCancel(context.Background())
	return s
}

// WatchUpload returns the context for one upload and all its tries. After a stall, that context ends with an
// *outage.Error. The caller must call end.
func (s *StallWatch) WatchUpload(ctx context.Context) (_ context.Context, end func()) {
	ctx, giveUp := context.WithCancelCause(ctx)
	upload := &watchedUpload{giveUp: giveUp}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uploads = append(s.uploads, upload)
	var counting sync.WaitGroup
	counting.Go(func() {
		ticker := time.NewTicker(stallCheckInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				if s.isConnected() {
					s.countInterval(upload)
				}
			}
		}
	})
	return ctx, func() {
		giveUp(nil)
		counting.Wait()
		s.removeUpload(upload)
	}
}

func (s *StallWatch) removeUpload(upload *watchedUpload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uploads = slices.DeleteFunc(s.uploads, func(other *watchedUpload) bool { return other == upload })
	if len(s.uploads) == 0 {
		s.hasWarned = false
		s.parallel, s.endParallel = context.WithCancel(context.Background())
	}
}

// IsLinkSlow reports whether a new connection should upload one piece at a time.
func (s *StallWatch) IsLinkSlow() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.parallel.Err() != nil
}

// restartIfSlow calls try. If the link turns out to be slow meanwhile, it cancels try and calls it again.
func (s *StallWatch) restartIfSlow(ctx context.Context, try func(context.Context) error) error {
	s.mu.Lock()
	parallel := s.parallel
	s.mu.Unlock()
	if parallel.Err() == nil {
		first, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer context.AfterFunc(parallel, func() { cancel(errSlowLink) })()
		if err := try(first); err == nil || context.Cause(first) != errSlowLink {
			return err
		}
	}
	return try(ctx)
}

// NotePieceStored is called whenever a node or the bucket has acknowledged a piece of any upload but a small
// one: see client.Options.PieceStored.
func (s *StallWatch) NotePieceStored() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasWarned = false
	for _, upload := range s.uploads {
		upload.stalled = 0
		upload.share = 0
	}
}

// countInterval adds one stallCheckInterval to an upload's stall, and ends the stalled uploads at the limit.
func (s *StallWatch) countInterval(upload *watchedUpload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	count := time.Duration(len(s.uploads))
	limit := count * stallLimit
	upload.stalled += stallCheckInterval
	upload.share += stallCheckInterval / count
	if upload.stalled >= stallWarningDelay && !s.hasWarned {
		s.hasWarned = true
		s.log.Warn("uploads are storing nothing: no node or bucket has acknowledged a piece; "+
			"check whether the link to them is very slow or loses large packets (MTU)",
			"for", upload.stalled, "uploads", len(s.uploads), "limit", limit)
	}
	if upload.share >= slowLinkDelay {
		s.endParallel()
	}
	// Check the share too. Otherwise an upload on a slow link would fail as soon as the others were cancelled.
	if upload.stalled >= limit && upload.share >= stallLimit {
		cause := &outage.Error{Service: storeService, Err: errNoPieceStored, After: upload.stalled}
		for _, each := range s.uploads {
			if each.stalled >= stallWarningDelay { // One that has just begun may be small enough for the link.
				each.giveUp(cause)
			}
		}
	}
}
