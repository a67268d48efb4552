package buildlog

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// Run does the work that every node does, until ctx ends: it copies missing logs to this node, wakes
// readers when a job changes, and drops the logs of removed jobs.
func (s *Service) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.refillMissingLogs(ctx) })
	g.Go(func() error { return s.watchEvents(ctx) })
	g.Go(func() error { return s.finishRestores(ctx) })
	return g.Wait()
}

func (s *Service) watchEvents(ctx context.Context) error {
	sub := s.Store.Subscribe(fsm.LeaseGranted, fsm.AttemptEnded, fsm.JobSettled,
		fsm.LogSealed, fsm.LogMoved, fsm.LogExpired, fsm.JobTrimmed)
	defer sub.Close()
	s.dropForeignLogs(false)
	sweep := time.Tick(s.intervals.sweep)
	pieces := s.sweepLogs(nil)
	var buf []fsm.Event
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-sweep:
			pieces = s.sweepLogs(pieces)
		case <-sub.Ready():
			events, lost := sub.Take(buf)
			buf = events
			if lost {
				s.dropForeignLogs(s.Store.Node().Status().Ready)
				s.hub.wakeAllReaders()
				pieces = s.sweepLogs(pieces)
				continue
			}
			s.handleEvents(events)
		}
	}
}

// handleEvents wakes readers and drops the logs of trimmed jobs.
func (s *Service) handleEvents(events []fsm.Event) {
	var trimmed []store.Key
	for i := range events {
		s.hub.wakeJobReaders(uint64(events[i].Job))
		if events[i].Kind == fsm.JobTrimmed {
			trimmed = s.keysOf(trimmed, events[i].Job)
		}
	}
	if len(trimmed) == 0 {
		return
	}
	// While a restore can be undone, keep the logs: the earlier state may still have these jobs. A
	// later sweep drops them.
	keep := false
	s.Store.View(func(st *fsm.State) { keep = st.KeepsDisplacedLogs() })
	if !keep {
		s.dropLogs(trimmed)
	}
}

// keysOf appends the keys of the logs that this node has of a removed job. The state no longer
// knows the job's attempts, so keysOf probes attempt numbers until three are missing. Few jobs have
// more than one attempt, and the sweep finds any other logs.
func (s *Service) keysOf(keys []store.Key, job fsm.JobID) []store.Key {
	for no, misses := fsm.AttemptNo(1), 0; misses < 3; no++ {
		k := keyOf(job, no)
		if _, ok := s.Disk.Stat(k); !ok {
			misses++
			continue
		}
		keys = append(keys, k)
	}
	return keys
}

func (s *Service) dropLogs(keys []store.Key) {
	if len(keys) == 0 {
		return
	}
	if err := s.Disk.Drop(keys...); err != nil && !errors.Is(err, store.ErrClosed) {
		s.Logger.Warn("cannot drop logs; the next sweep tries again", "logs", len(keys), "error", err)
	}
}

// pieces holds the sizes of partial copies of logs that were completed without this node.
type pieces map[store.Key]int64

// sweepLogs drops logs that are no longer needed: logs of removed jobs and attempts, expired logs,
// and partial copies of logs that were completed without this node. A copy that has grown since
// the last sweep is still being made. sweepLogs returns the partial copies that remain.
func (s *Service) sweepLogs(last pieces) (left pieces) {
	type stored struct {
		key  store.Key
		info store.Info
	}
	// A node that is still loading its state may not know of the restore that quarantined logs.
	isCurrent := s.Store.Node().Status().Ready
	if isCurrent {
		s.restores.Lock()
		s.bringBackLogs()
		s.restores.Unlock()
	}
	var all []stored
	for k, info := range s.Disk.Keys() {
		if isCurrent || !isQuarantined(k) {
			all = append(all, stored{k, info})
		}
	}
	left = make(pieces)
	for some := range slices.Chunk(all, scanPage) {
		var idle []store.Key
		s.Store.View(func(st *fsm.State) {
			for _, l := range some {
				size, seen := last[l.key]
				switch unwanted, piece := s.classifyLog(st, l.key, l.info); {
				case unwanted, piece && seen && size == l.info.Size:
					idle = append(idle, l.key)
				case piece:
					left[l.key] = l.info.Size
				}
			}
		})
		s.dropLogs(idle)
	}
	return left
}

// classifyLog reports whether a stored log is unwanted, or else a partial copy of a log that was
// completed without this node. The log of an unknown job is kept, because the job may just be new.
// A log that a restore has orphaned is kept for a day.
func (s *Service) classifyLog(st *fsm.State, k store.Key, info store.Info) (unwanted, piece bool) {
	if isQuarantined(k) {
		return !st.KeepsDisplacedLogs(), false
	}
	j, err := st.Job(fsm.JobID(k.Job))
	if refusal, ok := errors.AsType[*fsm.Refusal](err); ok {
		return refusal.Kind == fsm.Expired && !st.KeepsDisplacedLogs(), false
	}
	a, ok := j.Attempt(fsm.AttemptNo(k.Attempt))
	if !ok {
		return j.Last() != nil && fsm.AttemptNo(k.Attempt) < j.Last().No, false
	}
	if a.Log == nil {
		return false, false
	}
	whole := info.Complete || info.Expired
	return a.Log.Expired, !whole && !slices.Contains(a.Log.Holders, string(s.Self))
}
