package buildlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

const (
	recopyAtOnce  = 16
	recopyTimeout = time.Minute // per log, in addition to its size divided by Pace
)

// shortage is a complete log with too few holders among the current members.
type shortage struct {
	completeLog
	have   []raftnode.NodeID // the nodes that have the whole log
	enough bool              // have is a majority, so only the list of holders needs an update
}

// recopyLogs copies logs to a majority of the members, at the configured pace. It returns how many
// are left.
func (t *term) recopyLogs(ctx context.Context, logs []shortage) (left int) {
	var failed atomic.Int64
	var g errgroup.Group
	g.SetLimit(recopyAtOnce)
	for _, l := range logs {
		g.Go(func() error {
			err := t.recopyOne(ctx, l)
			if err != nil && ctx.Err() == nil {
				failed.Add(1)
				t.Logger.Debug("cannot copy a complete log again", "job", l.key.Job, "attempt", l.key.Attempt, "error", err)
			}
			return nil
		})
		if !l.enough {
			d := time.Duration(l.log.Bytes) * time.Second / time.Duration(t.Pace)
			if retry.Sleep(ctx, d) != nil {
				break
			}
		}
	}
	_ = g.Wait() // failures are counted in failed
	return int(failed.Load())
}

func (t *term) recopyOne(ctx context.Context, l shortage) error {
	if l.enough {
		return t.recordHolders(ctx, l)
	}
	if err := t.fetchCompleteLog(ctx, l.key, l.log, l.have); err != nil {
		return err
	}
	timeout := recopyTimeout + time.Duration(l.log.Bytes)*time.Second/time.Duration(t.Pace)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	f, err := t.startRecopy(l)
	if err != nil {
		return err
	}
	select {
	case err := <-f.recopyResult:
		if err == nil {
			t.metrics.recopied.Inc()
		}
		return err
	case <-ctx.Done():
		t.mu.Lock()
		defer t.mu.Unlock()
		t.closeFlow(f, context.Cause(ctx))
		return context.Cause(ctx)
	}
}

// recordHolders records which members have the log.
func (t *term) recordHolders(ctx context.Context, l shortage) error {
	holders := make([]string, len(l.have))
	for i, id := range l.have {
		holders[i] = string(id)
	}
	slices.Sort(holders)
	_, err := t.Store.Propose(ctx, &pb.Command{Op: &pb.Command_MoveLog{MoveLog: &pb.MoveLog{
		Job: l.key.Job, Attempt: l.key.Attempt, Holders: holders,
	}}})
	if refusal, ok := errors.AsType[*fsm.Refusal](err); ok {
		t.Logger.Debug("cannot record a log's new holders", "job", l.key.Job, "attempt", l.key.Attempt, "why", refusal)
		return nil
	}
	return err
}

// fetchCompleteLog copies a whole complete log to this node from nodes that have it.
func (s *Service) fetchCompleteLog(ctx context.Context, key store.Key, log *pb.LogInfo, have []raftnode.NodeID) error {
	if s.hasWholeLog(key, log) {
		return nil
	}
	fin, err := endMarkerOf(log)
	if err != nil {
		return err
	}
	info := s.statLog(key)
	cannotBeContinued := info.Damaged || info.Expired || info.Complete
	if cannotBeContinued || info.Size > log.Bytes {
		if err := s.discardLog(key); err != nil {
			return err
		}
	}
	var errs []error
	for _, id := range have {
		if _, err := s.fetchLog(ctx, key, id); err != nil {
			errs = append(errs, err)
			continue
		}
		if err := s.Disk.Complete(key, fin.bytes, fin.digest); err != nil {
			errs = append(errs, err, s.Disk.Drop(key))
			continue
		}
		return nil
	}
	return fmt.Errorf("no node sent the whole %s: %w", logName(key), errors.Join(errs...))
}

// startRecopy sends the log to the peers as if its worker had just finished it.
func (t *term) startRecopy(l shortage) (*flow, error) {
	fin, err := endMarkerOf(l.log)
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if old := t.flows[l.key]; old != nil {
		if old.recopyResult != nil || old.ship != nil {
			return nil, fmt.Errorf("the %s is already being copied", logName(l.key))
		}
		t.closeFlow(old, nil) // the old flow was opened only for a reader
	}
	f := &flow{
		key: l.key, end: fin.bytes, final: fin, stage: whole,
		placed: closedChannel, recopyResult: make(chan error, 1),
	}
	for _, r := range t.peers {
		f.copies = append(f.copies, replica{to: r, state: replicaUnprobed})
	}
	t.flows[f.key] = f
	t.unsynced = append(t.unsynced, unsynced{f, f.final})
	t.queueForPeers(f)
	syncs.Wake(t.wakeSync)
	return f, nil
}
