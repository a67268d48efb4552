package identity

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"uuid"
)

// ClusterID is a UUID that is generated when the cluster is created. After a recovery from a lost
// majority, it has the suffix ".N-RANDOM-TERM-INDEX". N is the number of recoveries, and TERM and
// INDEX identify the last log entry that was kept. Members from before a recovery therefore belong
// to another cluster, and cannot outvote the recovered cluster when they come back.
//
// RANDOM gives different ids to two members that were recovered separately. It ends with the first
// characters of the recovered node's id, except in ids made by release 0.4.0 or earlier.
type ClusterID string

// Origin returns the id without the suffix that a recovery adds. Workers and clients identify the
// cluster by its origin, so a recovery does not affect them.
func (c ClusterID) Origin() string {
	origin, _, _ := strings.Cut(string(c), ".")
	return origin
}

// RecoveryCount returns how often the cluster has been recovered.
func RecoveryCount(c ClusterID) int {
	_, mark, _ := strings.Cut(string(c), ".")
	number, _, _ := strings.Cut(mark, "-")
	n, _ := strconv.Atoi(number) // 0 if the id has no recovery suffix
	return n
}

// IsValid reports whether c is a UUID, with or without a recovery suffix.
func IsValid(c ClusterID) bool {
	_, err := uuid.Parse(c.Origin())
	return err == nil && (string(c) == c.Origin() || RecoveryCount(c) > 0)
}

// AfterRecovery returns the cluster's id after one more recovery, on the given node.
func AfterRecovery(c ClusterID, node NodeID, kept LogEnd) ClusterID {
	return ClusterID(fmt.Sprintf("%s.%d-%.8s%.8s-%d-%d", c.Origin(), RecoveryCount(c)+1, uuid.New().String(), node, kept.Term, kept.Index))
}

// RecoveredOn reports whether the cluster's last recovery was made on the given node, and how much of the log it kept.
func RecoveredOn(c ClusterID, node NodeID) (kept LogEnd, ok bool) {
	var count int
	var random, nodePrefix string
	_, mark, _ := strings.Cut(string(c), ".")
	_, err := fmt.Sscanf(mark, "%d-%8s%8s-%d-%d", &count, &random, &nodePrefix, &kept.Term, &kept.Index)
	return kept, err == nil && strings.HasPrefix(string(node), nodePrefix)
}

// RecoveredFrom reports whether c is the result of exactly one recovery of the cluster old, and
// returns the last log entry that the recovery kept.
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

// LogEnd is the term and index of the last entry of a log.
type LogEnd struct{ Term, Index uint64 }

// After reports whether a log that ends at e is more up to date than one that ends at other, by the
// rule of Raft's elections.
func (e LogEnd) After(other LogEnd) bool {
	return e.Term > other.Term || (e.Term == other.Term && e.Index > other.Index)
}

func (e LogEnd) String() string { return fmt.Sprintf("entry %d in term %d", e.Index, e.Term) }

// ErrWrongCluster means that a node belongs to another cluster.
var ErrWrongCluster = errors.New("wrong cluster")
