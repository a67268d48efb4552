package stopcheck

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

// The answers of a pb.StopCheck.
const (
	StopYes = "yes"
	StopNo  = "no"
)

const copyAdvice = "start any nodes that are down, and give the others time to copy them"

// CheckStops decides for each member whether it may be stopped or replaced now. The cluster must survive its loss,
// and keep two copies of all artifacts and uploaded directories. The member must also be able to start again.
func (f StopFacts) CheckStops() (checks []*pb.StopCheck) {
	if f.VotesOnly {
		f.Copies = nil
	}
	for _, m := range f.Members {
		checks = append(checks, f.checkStop(m))
	}
	slices.SortFunc(checks, func(a, b *pb.StopCheck) int { return cmp.Compare(a.Name, b.Name) })
	return checks
}

func (f StopFacts) checkStop(m *pb.Member) *pb.StopCheck {
	l := f.assessLoss(setOf(m))
	c := &pb.StopCheck{Name: m.Name, NodeId: m.NodeId, Answer: StopYes, VotesLeft: uint32(l.votesLeft), VotesNeeded: uint32(l.votesNeeded)}
	if reason := f.explainVotes(l); reason != "" {
		c.Reasons = append(c.Reasons, reason)
	}
	if f.Statuses[m.NodeId].GetKeys().GetTlsRefusal() != "" {
		c.Reasons = append(c.Reasons, "it would not start again with the TLS files that it has now: correct them first, as 'weir status' says")
	}
	if f.Copies != nil {
		c.Logs = &pb.LogCounts{
			OnlyCopies: uint32(l.onlyLogs), OnlyUnfinished: uint32(l.unfinishedLogs), BeingWritten: uint32(l.arrivingLogs),
			OnlyBundles: uint32(l.onlyFiles), ScarceBundles: uint32(l.scarceFiles),
		}
		c.Reasons = append(c.Reasons, f.explainStorage(m, l)...)
	}
	if len(c.Reasons) > 0 {
		c.Answer = StopNo
	}
	return c
}

// explainVotes says why the cluster would have no leader, or returns "".
func (f StopFacts) explainVotes(l loss) string {
	switch {
	case !f.Quorum:
		return "the cluster has no quorum now, and may need every node to get one"
	case l.keepsLeader():
		return ""
	case l.brokenLink != "":
		return "the other voters could not elect a leader, because " + l.brokenLink + ": check the network and the firewalls between them"
	}
	troubles := cmp.Or(strings.Join(l.failedVotes, ", "), "a cluster needs three voters to tolerate the loss of one")
	return fmt.Sprintf("the cluster needs %d of its %d votes, and would have %d: %s",
		l.votesNeeded, len(f.selectMembers(isVoter)), l.votesLeft, troubles)
}

// explainStorage says which logs and files depend on a member.
func (f StopFacts) explainStorage(m *pb.Member, l loss) (reasons []string) {
	if l.onlyLogs > 0 {
		reasons = append(reasons, fmt.Sprintf("no other running node has some of its build logs (%d): %s", l.onlyLogs, adviseOnLogs(l.evictors)))
	}
	if l.unfinishedLogs > 0 {
		reasons = append(reasons, fmt.Sprintf("no other running node has the end of some build logs whose workers are away (%d): "+
			"start these workers, or first restart another node, which then copies the logs of finished builds", l.unfinishedLogs))
	}
	if l.onlyFiles > 0 {
		reasons = append(reasons,
			fmt.Sprintf("no other running node has some of its artifacts and uploaded directories (%d): %s", l.onlyFiles, copyAdvice))
	}
	if len(l.lastBucketUsers) > 0 {
		reasons = append(reasons, "no other running node can read the files in the bucket: "+bucketAdvice)
	}
	if l.scarceFiles > 0 {
		reasons = append(reasons, f.describeCopying(l))
	}
	// A node that stores no files now is not missed for that, and may have to stop to get a larger disk.
	storesFiles := isVoter(m) && f.isWorking(m) && f.explainNoRoom(m, nil) == ""
	if len(l.noRoom) > 0 && storesFiles {
		reasons = append(reasons, "too few of the other voters could store new files ("+strings.Join(l.noRoom, ", ")+"): "+roomAdvice)
	}
	return reasons
}

const (
	roomAdvice   = "make room there, or repair or enlarge the storage"
	bucketAdvice = "give all nodes the same --files-bucket, and keys that work"
)

func adviseOnLogs(evictors []string) string {
	if len(evictors) == 0 {
		return copyAdvice
	}
	return fmt.Sprintf("the --log-budget of %s is too small for them; "+
		"give all nodes the same budget, and the leader copies them again",
		strings.Join(sortedUnique(evictors), ", "))
}

func (f StopFacts) describeCopying(l loss) string {
	var parts []string
	for _, m := range f.selectMembers(func(m *pb.Member) bool { return l.scarceBytes[m.NodeId] > 0 }) {
		if slices.Contains(f.Copies.Files.Silent, m.NodeId) {
			parts = append(parts, m.Name+" or its disk does not answer")
		} else {
			parts = append(parts, fmt.Sprintf("%s still has %s to copy", m.Name, bytesize.Rounded(l.scarceBytes[m.NodeId])))
		}
	}
	copies := "two copies"
	if l.copiesNeeded == 1 {
		copies = "a copy"
	}
	return fmt.Sprintf("the other nodes do not have %s of some artifacts and uploaded directories yet (%d): %s",
		copies, l.scarceFiles, strings.Join(parts, ", "))
}

// ObjectToRemoval says why build logs or stored files still need a member, given by name or id, or returns "".
// Package raftnode checks the votes, which a removal counts differently.
func (f StopFacts) ObjectToRemoval(nameOrID string) string {
	m := f.findMember(nameOrID)
	if m == nil || !slices.ContainsFunc(f.Members, func(other *pb.Member) bool { return other != m && isVoter(other) }) {
		return "" // raftnode refuses this removal anyway
	}
	const whileItRuns = "other nodes copy them while it runs, so start it if it is down, and try again in a moment"
	switch l := f.assessLoss(setOf(m)); {
	case l.onlyLogs > 0:
		advice := whileItRuns
		if len(l.evictors) > 0 {
			advice = adviseOnLogs(l.evictors)
		}
		return fmt.Sprintf("node %s has the only copies of some build logs (%d): %s; "+
			"'weir raft remove %[1]s --force' removes the node and loses these logs",
			m.Name, l.onlyLogs, advice)
	case l.onlyFiles > 0:
		return fmt.Sprintf("no other running node has some of the artifacts and uploaded directories of node %s (%d): %s; "+
			"'weir raft remove %[1]s --force' removes the node and loses these files", m.Name, l.onlyFiles, whileItRuns)
	case l.scarceFiles > 0:
		return fmt.Sprintf("%s; try again when 'weir raft may-stop %s' says yes, or accept the risk with 'weir raft remove %[2]s --force'",
			f.describeCopying(l), m.Name)
	}
	return ""
}

// CountSpareVoters returns how many of the working voters the cluster could lose at once, whichever they are.
func (f StopFacts) CountSpareVoters() (spareVoters int) {
	working := f.selectMembers(func(m *pb.Member) bool { return isVoter(m) && f.isWorking(m) })
	for spareVoters < len(working) && f.survivesLossOfAny(spareVoters+1, working, nil) {
		spareVoters++
	}
	return spareVoters
}

// survivesLossOfAny reports whether the cluster survives losing the members in lost together with
// any n of the candidates.
func (f StopFacts) survivesLossOfAny(n int, candidates, lost []*pb.Member) bool {
	if n == 0 {
		l := f.assessLoss(setOf(lost...))
		return l.keepsLeader() && l.keepsStorage()
	}
	for i, m := range candidates {
		if !f.survivesLossOfAny(n-1, candidates[i+1:], append(slices.Clip(lost), m)) {
			return false
		}
	}
	return true
}
