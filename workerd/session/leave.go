package session

import (
	"errors"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/reason"
)

// errForgotten means that the cluster has removed the worker at its request. The worker must not
// reconnect, because that would register it again.
var errForgotten = errors.New("the cluster has forgotten the worker")

// AskToLeave asks the leader to forget the worker. The request may get lost, so repeat it until the
// channel from Forgotten is closed.
func (s *Session) AskToLeave() {
	s.out.put(func() { s.out.leave = true })
}

// Forgotten returns a channel that is closed once the cluster has forgotten the worker. Run returns
// at that point.
func (s *Session) Forgotten() <-chan struct{} { return s.forgotten }

// isAwaitingSetup reports whether a refusal only means that weir setup has not registered the
// worker's capability yet.
func (s *Session) isAwaitingSetup(err error) bool {
	why := client.Reason(err)
	isUnknown := why == reason.Unauthenticated || why == reason.Empty
	if s.cluster != "" || !isUnknown {
		return false
	}
	return s.identity.currentCapability().Param(capability.ParamPending) != ""
}
