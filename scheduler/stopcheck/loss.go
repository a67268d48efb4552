package stopcheck

import (
	"fmt"
	"slices"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// safeCopies is how many copies of a file should remain when a node is lost. One is not enough,
	// since it may be damaged without anyone knowing.
	safeCopies = 2
	// minRoomBytes is the free space that a node needs to count as having room, even if the cluster
	// has only small files or none.
	minRoomBytes = 4 << 20
)

// loss is what happens to the cluster without some members.
// assessLoss works it out, to tell whether those members may be stopped. It answers three questions: can
// the remaining voters elect a leader, can a majority of them store new files, and does every build log and
// stored file keep a copy? Stored files are cut into pieces, and a holder is a member that has a copy of a
// piece or a log.
type loss struct {
	votesLeft   int // number of remaining voters that work
	votesNeeded int
	failedVotes []string // why each remaining voter that does not work cannot be counted
	brokenLink  string   // set if the votes suffice, but no majority of the voters reach each other
	noRoom      []string // if the votes suffice but no majority can store a new file: each full voter's reason

	lastBucketUsers []string // names of the lost members, if files are in a bucket and no remaining member can use it

	onlyLogs       int      // complete logs that no remaining member has
	evictors       []string // members that removed some of the onlyLogs to stay within their budget
	unfinishedLogs int      // incomplete logs without a worker, whose longest copies are all on lost members
	arrivingLogs   int      // logs being sent to the lost members, which their workers still have

	onlyFiles    int              // artifacts and uploads with a piece that no remaining member has
	scarceFiles  int              // artifacts and uploads with a piece that has fewer than copiesNeeded left
	copiesNeeded int              // copies that each piece should keep
	scarceBytes  map[string]int64 // bytes of the scarce pieces that each remaining member lacks
}

func (l loss) keepsLeader() bool { return l.votesLeft >= l.votesNeeded && l.brokenLink == "" }

// keepsStorage reports whether all logs and files could still be read, and new files be stored.
func (l loss) keepsStorage() bool {
	keepsLogs := l.onlyLogs == 0 && l.unfinishedLogs == 0
	keepsFiles := l.onlyFiles == 0 && len(l.lastBucketUsers) == 0
	return len(l.noRoom) == 0 && keepsLogs && keepsFiles
}

// memberSet has node ids.
type memberSet map[string]bool

func setOf(members ...*pb.Member) memberSet {
	set := memberSet{}
	for _, m := range members {
		set[m.NodeId] = true
	}
	return set
}

func (s memberSet) countIn(ids []string) (n int) {
	for _, id := range ids {
		if s[id] {
			n++
		}
	}
	return n
}

// assessLoss says what happens if some members are lost now, while all others stay as they are.
// Without Copies, it looks only at the votes.
func (f StopFacts) assessLoss(lost memberSet) loss {
	voters := f.selectMembers(isVoter)
	l := loss{votesNeeded: len(voters)/2 + 1}
	var working []*pb.Member
	for _, m := range voters {
		if lost[m.NodeId] {
			continue
		}
		l.copiesNeeded = min(l.copiesNeeded+1, safeCopies)
		if trouble := f.TroubleOf(m); trouble != "" {
			l.failedVotes = append(l.failedVotes, m.Name+" "+trouble)
		} else {
			working = append(working, m)
		}
	}
	l.votesLeft = len(working)
	if l.votesLeft >= l.votesNeeded {
		l.brokenLink = f.findBrokenLink(working, l.votesNeeded)
	}
	if f.Copies == nil {
		return l
	}
	if l.votesLeft >= l.votesNeeded {
		l.noRoom = f.findLackOfRoom(working, l.votesNeeded, lost)
	}
	f.countLostLogs(&l, lost)
	f.countLostFiles(&l, lost)
	l.lastBucketUsers = f.findLastBucketUsers(lost)
	return l
}

// findLastBucketUsers returns the names of the lost members without which no node could read the files in the bucket.
func (f StopFacts) findLastBucketUsers(lost memberSet) (names []string) {
	if !f.Copies.Files.SomeInBucket {
		return nil
	}
	for _, m := range f.selectMembers(f.mayReachBucket) {
		if !lost[m.NodeId] {
			return nil
		}
		names = append(names, m.Name)
	}
	return names
}

// mayReachBucket reports whether a member runs, and neither lacks a bucket nor fails to use it.
func (f StopFacts) mayReachBucket(m *pb.Member) bool {
	status := f.Statuses[m.NodeId]
	return status.GetStorage().GetUsesBucket() && status.BucketError == ""
}

// mayStoreOnNodes reports whether a remaining voter has no bucket. While that voter leads, new files go to the disks of all nodes.
func (f StopFacts) mayStoreOnNodes(lost memberSet) bool {
	return slices.ContainsFunc(f.Members, func(m *pb.Member) bool {
		storage := f.Statuses[m.NodeId].GetStorage()
		lacksBucket := storage != nil && !storage.UsesBucket
		return isVoter(m) && !lost[m.NodeId] && lacksBucket
	})
}

// findBrokenLink returns "" if one of the voters reaches enough of them to be elected.
func (f StopFacts) findBrokenLink(voters []*pb.Member, needed int) (text string) {
	misses := func(from, to *pb.Member) bool {
		return slices.Contains(f.Statuses[from.NodeId].Unreachable, to.NodeId)
	}
	for _, candidate := range voters {
		votes := 0
		for _, other := range voters {
			if misses(candidate, other) {
				text = candidate.Name + " cannot reach " + other.Name
			} else if !misses(other, candidate) {
				votes++
			}
		}
		if votes >= needed {
			return ""
		}
	}
	return text
}

// findLackOfRoom returns nil if enough of the voters can store a new file. Otherwise it says why
// each full member cannot.
func (f StopFacts) findLackOfRoom(voters []*pb.Member, needed int, lost memberSet) (reasons []string) {
	lacksRoom := func(m *pb.Member) bool { return f.explainNoRoom(m, lost) != "" }
	full := slices.DeleteFunc(slices.Clone(voters), func(m *pb.Member) bool { return !lacksRoom(m) })
	withRoom := len(voters) - len(full)
	fullStandbys := f.selectMembers(func(m *pb.Member) bool {
		isRemainingStandby := !isVoter(m) && !lost[m.NodeId] && !f.roleOf(m).GetDemoted()
		return isRemainingStandby && f.isWorking(m) && lacksRoom(m)
	})
	if len(fullStandbys) >= 2 { // autopilot may give two standbys a vote, and a majority then needs one more node
		full = append(full, fullStandbys...)
		needed++
	}
	if withRoom >= needed {
		return nil
	}
	for _, m := range full {
		reasons = append(reasons, m.Name+" "+f.explainNoRoom(m, lost))
	}
	return reasons
}

// explainNoRoom returns "" if a member has room for the files that it still has to copy, and for one more
// that is as large as the largest so far.
func (f StopFacts) explainNoRoom(m *pb.Member, lost memberSet) string {
	storage := f.Statuses[m.NodeId].GetStorage()
	files := f.Copies.Files
	needed := files.LackingBytes[m.NodeId] + max(files.LargestBytes, minRoomBytes)
	switch {
	case f.Statuses[m.NodeId].GetBucketError() != "":
		return "cannot use the bucket"
	case storage.GetFilesError() != "":
		return "could not store its last file or build log"
	case storage.GetUsesBucket() && !f.mayStoreOnNodes(lost):
		return ""
	case storage != nil && storage.FilesRoomBytes != nil && storage.GetFilesRoomBytes() < needed:
		return fmt.Sprintf("has room for %s and needs %s", bytesize.Rounded(storage.GetFilesRoomBytes()), bytesize.Rounded(needed))
	case slices.Contains(files.Silent, m.NodeId):
		return "does not say which files it has"
	}
	return ""
}

// countLostLogs adds to l the logs that losing some members would affect, by their stage. A complete log
// counts only if it may lose its last copy, and no member with the largest log budget has evicted it.
func (f StopFacts) countLostLogs(l *loss, lost memberSet) {
	for _, g := range f.Copies.Logs {
		lostHolders := lost.countIn(g.Holders)
		isGone := lostHolders == len(g.Holders) && lostHolders > 0
		mayBeGone := len(g.Holders) == 0 && lost.countIn(g.Away) > 0 // a holder that is down may be about to lose its disk
		losesLastCopy := isGone || mayBeGone
		switch {
		case g.Stage == LogOnWorker && lostHolders > 0:
			l.arrivingLogs += g.Count
		case g.Stage == LogUnfinished && isGone:
			l.unfinishedLogs += g.Count
		case g.Stage == LogComplete && losesLastCopy && !slices.ContainsFunc(g.Evictors, f.hasLargestLogBudget):
			l.onlyLogs += g.Count
			for _, id := range g.Evictors {
				l.evictors = append(l.evictors, f.findMember(id).GetName())
			}
		}
	}
}

// hasLargestLogBudget reports whether no running member has a larger log budget than this one.
// A log that such a member has removed counts as expired, not as at risk.
// Otherwise no node could be stopped once the budgets are full, since nodes never remove their
// oldest logs at the same moment.
func (f StopFacts) hasLargestLogBudget(id string) bool {
	own := f.Statuses[id].GetStorage().GetLogBudgetBytes()
	for _, status := range f.Statuses {
		if status.GetStorage().GetLogBudgetBytes() > own {
			return false
		}
	}
	return true
}

// countLostFiles adds to l the artifacts and uploads that losing some members would leave with no copy of a
// piece, or with too few. A piece without a known holder counts as lost if a lost member does not answer,
// since that member may have it.
func (f StopFacts) countLostFiles(l *loss, lost memberSet) {
	l.scarceBytes = map[string]int64{}
	mayHaveAnything := lost.countIn(f.Copies.Files.Silent) > 0
	for _, g := range f.Copies.Files.Groups {
		isOnly := false
		isScarce := false
		for _, p := range g.Pieces {
			left := len(p.Holders) - lost.countIn(p.Holders)
			mayExist := len(p.Holders) > 0 || mayHaveAnything
			isOnly = isOnly || (left == 0 && mayExist)
			if left >= l.copiesNeeded {
				continue
			}
			isScarce = true
			for _, m := range f.Members {
				if !lost[m.NodeId] && !slices.Contains(p.Holders, m.NodeId) {
					l.scarceBytes[m.NodeId] += p.Bytes
				}
			}
		}
		if isOnly {
			l.onlyFiles += g.Count
		}
		if isScarce {
			l.scarceFiles += g.Count
		}
	}
}
