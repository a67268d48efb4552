package auth

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/reason"
)

// A node's state may be out of date: a follower may lag, and a leader may have been replaced without
// knowing it. So a node catches up before it refuses a caller because of its state. If it cannot, it
// sends the caller to another node.

// stateRefusal is a refusal that a newer state may not give. Even a revocation is one, since
// restoring a snapshot can undo it.
type stateRefusal struct{ error }

func (r stateRefusal) Unwrap() error { return r.error }

func isStateRefusal(err error) bool {
	_, ok := errors.AsType[stateRefusal](err)
	return ok
}

// CatchUpToRefuse returns nil once this node's state is up to date, so that the node may decide again
// and refuse for good. Otherwise it returns an error with which the caller tries another node.
func (g *Guard) CatchUpToRefuse(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timelimit.Refusal.At(g.RoundTrip))
	defer cancel()
	if g.CatchUp(ctx) != nil {
		return g.outdatedError()
	}
	return nil
}

func (g *Guard) outdatedError() error {
	return &fsm.Refusal{Kind: reason.NoLeader, Message: fmt.Sprintf(
		"node %s cannot decide this call, because no leader has confirmed that its state is up to date%s", g.Name, g.notReadySuffix())}
}

// identifyCaller returns the caller's identity. If this node does not know the token, the identity is
// Unverified if mayDefer is set; otherwise the call is refused.
func (g *Guard) identifyCaller(ctx context.Context, mayDefer bool) (Identity, error) {
	id, err := g.identifyLocally(ctx, mayDefer)
	if !isStateRefusal(err) {
		return id, err
	}
	if err := g.CatchUpToRefuse(ctx); err != nil {
		return id, err
	}
	return g.identifyLocally(ctx, mayDefer)
}

// confirmEnd returns the status of a stream that has ended with err. A follower may have ended it
// because of an old revocation, or an old end of sharing, that later entries of the log undo.
func (g *Guard) confirmEnd(s *stream, err error) error {
	if !isStateRefusal(err) || g.Leads() {
		return err
	}
	ctx := s.ServerStream.Context()
	if err := g.CatchUpToRefuse(ctx); err != nil {
		return err
	}
	if _, refusal := g.identifyLocally(ctx, false); refusal != nil || s.checkShared() != nil {
		return err
	}
	return g.outdatedError()
}
