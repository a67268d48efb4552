package identity

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/google/uuid"
)

// ClusterID is a UUID made with the cluster. Each recovery from a lost majority adds a mark to
// it, ".N-RANDOM-TERM-INDEX", with the number of recoveries and the last entry that was kept.
// Members from before a recovery thus belong to another cluster and cannot outvote the recovered
// one when they come back. The random part keeps two members apart that were both recovered.
// It ends with the beginning of the recovered node's id, unless release 0.4.0 or an earlier one made it.
type ClusterID string

// Origin is the id without the mark of a recovery. Workers and clients know the cluster by it,
// so that they need not notice a recovery.
func (c ClusterID) Origin() string {
	origin, _, _ := strings.Cut(string(c), ".")
	return origin
}

// RecoveryCount returns how often the cluster has been recovered.
func RecoveryCount(c ClusterID) int {
	_, mark, _ := strings.Cut(string(c), ".")
	number, _, _ := strings.Cut(mark, "-")
	n, _ := strconv.Atoi(number) // 0 without a mark
	return n
}

// IsValid reports whether c is a UUID, with or without the mark of a recovery.
func IsValid(c ClusterID) bool {
	return uuid.Validate(c.Origin()) == nil && (string(c) == c.Origin() || RecoveryCount(c) > 0)
}

// AfterRecovery returns the cluster's id after one more recovery, on the given node.
func AfterRecovery(c ClusterID, node NodeID, kept LogEnd) ClusterID {
	return ClusterID(fmt.Sprintf("%s.%d-%.8s%.8s-%d-%d", c.Origin(), RecoveryCount(c)+1, uuid.NewString(), node, kept.Term, kept.Index))
}

// RecoveredOn reports whether the cluster's last recovery was made on the given node, and how much of the log it kept.
func RecoveredOn(c ClusterID, node NodeID) (kept LogEnd, ok bool) {
	var count int
	var random, nodePrefix string
	_, mark, _ := strings.Cut(string(c), ".")
	_, err := fmt.Sscanf(mark, "%d-%8s%8s-%d-%d", &count, &random, &nodePrefix, &kept.Term, &kept.Index)
	return kept, err == nil && strings.HasPrefix(string(node), nodePrefix)
}

// RecoveredFrom reports whether one recovery has made c of old, and how much of the log it kept.
func (c ClusterID) RecoveredFrom(old ClusterID) (kept LogEnd, ok bool) {
	mark, ok := strings.CutPrefix(string(c), fmt.Sprintf("%s.%d-", old.Origin(), RecoveryCount(old)+1))
	_, end, _ := strings.Cut(mark, "-")
	_, err := fmt.Sscanf(end, "%d-%d", &kept.Term, &kept.Index)
	return kept, ok && err == nil
}

// PrecedesRecovery reports whether an index of the log is from before the cluster's last recovery.
func PrecedesRecovery(c ClusterID, index uint64) bool {
	kept, err := strconv.ParseUint(string(c)[strings.LastIndex(string(c), "-")+1:], 10, 64)
	return RecoveryCount(c) > 0 && err == nil && index <= kept
}

// IsRecoveryOf reports whether c is the same cluster after a recovery that old has missed.
func IsRecoveryOf(c, old ClusterID) bool {
	return c.Origin() == old.Origin() && RecoveryCount(c) > RecoveryCount(old)
}

// LogEnd is the last entry of a log.
type LogEnd struct{ Term, Index uint64 }

// After compares two logs as Raft does in an election.
func (e LogEnd) After(other LogEnd) bool {
	return e.Term > other.Term || (e.Term == other.Term && e.Index > other.Index)
}

func (e LogEnd) String() string { return fmt.Sprintf("entry %d in term %d", e.Index, e.Term) }

// ErrWrongCluster means that a node belongs to another cluster.
var ErrWrongCluster = errors.New("wrong cluster")
