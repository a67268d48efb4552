package api

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// No node gives a final refusal that the leader would not give. The guard sees to that for
// capabilities, and this file for the refusals of handlers. Logs and pieces, which any node serves,
// have checks of their own.

// dependsOnState reports whether err is a final refusal that a newer state may not give.
func dependsOnState(ctx context.Context, err error) bool {
	refusal, ok := errors.AsType[*fsm.Refusal](err)
	if !ok {
		return false
	}
	switch refusal.Kind {
	case reason.NotFound, reason.Expired, reason.Conflict, reason.Fenced, reason.Full, reason.Refused:
		return true
	case reason.Denied: // only the rights of clients, and of workers that run their jobs, can change
		return auth.From(ctx).Kind&(auth.Submit|auth.Worker) != 0
	}
	return false
}

// confirmRefusal returns err, the result of a handler that ran on this node as the leader. But if the
// node may have been replaced meanwhile, a refusal becomes an error that sends the call to the new
// leader.
func (f *Forwarder) confirmRefusal(ctx context.Context, err error) error {
	if !dependsOnState(ctx, err) || f.Verify(ctx) == nil {
		return err
	}
	return fmt.Errorf("node %s cannot decide this call, because no majority has confirmed it as the leader: %w", f.Name, raftnode.ErrNotLeader)
}

// readStale runs the handler of a read that accepts an old answer. An old refusal is of no use to the
// caller, so the node catches up and reads again.
func (f *Forwarder) readStale(ctx context.Context, read func() (any, error)) (any, error) {
	reply, err := read()
	if !dependsOnState(ctx, err) {
		return reply, err
	}
	if err := f.Guard.CatchUpToRefuse(ctx); err != nil {
		return nil, err
	}
	return read()
}
