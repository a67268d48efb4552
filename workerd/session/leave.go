package session

import (
	"errors"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
)

// errForgotten ends the last session: another one would register the worker again.
var errForgotten = errors.New("the cluster has forgotten the worker")

// LeaderKnowsLeaving reports whether the latest leader takes jobs back, and forgets workers that ask.
func (s *Session) LeaderKnowsLeaving() bool { return s.leaderKnowsLeaving.Load() }

// AskToLeave asks the leader to forget the worker. The request may get lost: repeat it until Forgotten.
func (s *Session) AskToLeave() {
	s.out.put(func() { s.out.leave = true })
}

// Forgotten is closed once the cluster has forgotten the worker. Run has then ended.
func (s *Session) Forgotten() <-chan struct{} { return s.forgotten }

// isAwaitingSetup reports whether a refusal only means that weir setup has not registered the
// worker's capability yet.
func (s *Session) isAwaitingSetup(err error) bool {
	why := client.Reason(err)
	return s.cluster == "" && (why == reason.Unauthenticated || why == reason.Empty) &&
		s.identity.currentCapability().Param(capability.ParamPending) != ""
}
