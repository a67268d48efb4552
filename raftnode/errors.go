package raftnode

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/identity"
	"github.com/weirbuild/weir/raftnode/internal/storage"
)

// The errors of a proposal. After all but ErrUnknownOutcome, the command was not
// applied and never will be.
var (
	// ErrNotLeader means that this node is not the leader. Node.Leader returns the node to ask.
	ErrNotLeader = errors.New("this node is not the leader")
	// ErrUnknownOutcome means that the command may or may not be applied, now or later.
	ErrUnknownOutcome = errors.New("outcome unknown: the command may or may not take effect")
	// ErrBusy means that too many commands are waiting.
	ErrBusy = errors.New("too many commands are waiting to be committed")
	// ErrTooLarge means that the command is larger than MaxCommand.
	ErrTooLarge = fmt.Errorf("the command is larger than %d bytes", MaxCommand)
	// ErrClosed means that the node has been stopped.
	ErrClosed = storage.ErrClosed
)

// ErrRefused means that a membership change would harm the cluster or is not possible now; the
// text says why.
var ErrRefused = errors.New("refused")

// ErrNoMember means that no member has that name or id.
var ErrNoMember = errors.New("no such member")

// ErrWrongCluster means that a node belongs to another cluster.
var ErrWrongCluster = identity.ErrWrongCluster

// ConfigError is a mistake in a node's configuration: starting the node again unchanged does
// not help.
type ConfigError = storage.ConfigError

func configError(format string, args ...any) error {
	return &ConfigError{Err: fmt.Errorf(format, args...)}
}

// translateProposalError converts the error that Raft returned for a proposal into one of this
// package's errors.
func translateProposalError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return ErrNotLeader
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: timed out waiting for the log to accept a command", ErrBusy)
	default:
		// Do not wrap the cause with %w: a caller that matched it could conclude that the command
		// was not applied.
		return fmt.Errorf("%w: %v", ErrUnknownOutcome, err)
	}
}
