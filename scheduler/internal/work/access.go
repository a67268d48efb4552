package work

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// FollowsLackOfAccess reports whether an attempt has ended before its command, and the worker of an earlier
// attempt has lacked access to a server. Such a failure counts against no worker: a job that no worker can fetch
// tries several, and a worker that gets no other jobs would seem to fail them all.
func FollowsLackOfAccess(j *fsm.Job, no fsm.AttemptNo, o *pb.Outcome) bool {
	hasLackedAccess := func(a fsm.Attempt) bool {
		return a.No < no && a.Outcome.GetMachineFault() == pb.MachineFault_MACHINE_FAULT_NO_ACCESS
	}
	return o.GetCommand() == pb.CommandState_COMMAND_STATE_NOT_STARTED && slices.ContainsFunc(j.Attempts, hasLackedAccess)
}
