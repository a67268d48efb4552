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
	// ErrNotLeader: this node does not lead. Ask the leader (Node.Leader).
	ErrNotLeader = errors.New("this node is not the leader")
	// ErrUnknownOutcome: the command may or may not be applied, now or later.
	ErrUnknownOutcome = errors.New("outcome unknown: the command may or may not take effect")
	// ErrBusy: too many commands are waiting.
	ErrBusy = errors.New("too many commands are waiting to be committed")
	// ErrTooLarge: the command is larger than MaxCommand.
	ErrTooLarge = fmt.Errorf("the command is larger than %d bytes", MaxCommand)
	// ErrClosed: the node has been stopped.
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

// translateProposalError translates Raft's error of a proposal.
func translateProposalError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return ErrNotLeader
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: timed out waiting for the log to accept a command", ErrBusy)
	default:
		return fmt.Errorf("%w: %v", ErrUnknownOutcome, err) // not %w: the cause alone could mean that nothing happened
	}
}
