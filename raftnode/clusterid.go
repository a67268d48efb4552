package raftnode

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/google/uuid"
)

// ClusterID is a UUID made with the cluster. Each recovery from a lost majority adds a mark to
// it, ".N-RANDOM-TERM-INDEX", with the number of recoveries and the last entry that was kept.
// Members from before a recovery thus belong to another cluster and cannot outvote the recovered
// one when they come back. The random part keeps two members apart that were both recovered.
type ClusterID string

// Origin is the id without the mark of a recovery. Workers and clients know the cluster by it,
// so that they need not notice a recovery.
func (c ClusterID) Origin() string {
	origin, _, _ := strings.Cut(string(c), ".")
	return origin
}

// recoveryCount returns how often the cluster has been recovered.
func (c ClusterID) recoveryCount() int {
	_, mark, _ := strings.Cut(string(c), ".")
	number, _, _ := strings.Cut(mark, "-")
	n, _ := strconv.Atoi(number) // 0 without a mark
	return n
}

func (c ClusterID) isValid() bool {
	return uuid.Validate(c.Origin()) == nil && (string(c) == c.Origin() || c.recoveryCount() > 0)
}

// afterRecovery returns the cluster's id after one more recovery.
func (c ClusterID) afterRecovery(kept LogEnd) ClusterID {
	return ClusterID(fmt.Sprintf("%s.%d-%s-%d-%d", c.Origin(), c.recoveryCount()+1, uuid.NewString()[:8], kept.Term, kept.Index))
}

// RecoveredFrom reports whether one recovery has made c of old, and how much of the log it kept.
func (c ClusterID) RecoveredFrom(old ClusterID) (kept LogEnd, ok bool) {
	mark, ok := strings.CutPrefix(string(c), fmt.Sprintf("%s.%d-", old.Origin(), old.recoveryCount()+1))
	_, end, _ := strings.Cut(mark, "-")
	_, err := fmt.Sscanf(end, "%d-%d", &kept.Term, &kept.Index)
	return kept, ok && err == nil
}

// isRecoveryOf reports whether c is the same cluster after a recovery that old has missed.
func (c ClusterID) isRecoveryOf(old ClusterID) bool {
	return c.Origin() == old.Origin() && c.recoveryCount() > old.recoveryCount()
}
