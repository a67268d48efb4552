// Package stopcheck says what happens if some nodes are lost: whether the others keep a leader, have room for
// new files, and have a copy of every file and build log. assessLoss is the only function that decides that.
// The answers about stopping a node, removing a node and losing a zone put its result into words.
//
// The package does no I/O. Nodes and the command line share it, so it must compile for every system.
// The design is described in docs/design/autopilot.md.
package stopcheck

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

// StopFacts describes a cluster at one moment.
type StopFacts struct {
	Members   []*pb.Member
	Quorum    bool                      // a leader has just reached a majority, and has listed the members
	Statuses  map[string]*pb.NodeStatus // statuses of the members that answer, by node id
	Roles     []*pb.MemberRole          // the members' roles as the leader has recorded them
	Copies    *Copies                   // where logs and files are; nil if they were not counted
	VotesOnly bool                      // check only the votes, and ignore build logs and stored files
}

// Copies says which members have the build logs and the stored files, by their own account.
// All lists of members have node ids.
type Copies struct {
	Logs  []LogGroup // logs that are known to be safe may be left out
	Files FileCopies
}

// LogStage says how far a build log has come.
type LogStage int

// The stages of a log.
const (
	LogComplete   LogStage = iota
	LogOnWorker            // the log is incomplete, and a connected worker has all of it
	LogUnfinished          // the log is incomplete, and its worker is disconnected
)

// LogGroup counts build logs that are on the same members.
type LogGroup struct {
	Count    int
	Stage    LogStage
	Holders  []string // members that have the logs; for unfinished logs, those with the most bytes
	Away     []string // members that should have the logs, but do not answer
	Evictors []string // members that removed the logs to stay within their log budget, and still have no room for them
}

// FileCopies says where the artifacts and uploaded directories are. Its groups leave out lost files, and those in a bucket.
type FileCopies struct {
	Groups       []FileGroup
	Silent       []string         // members that have not said which files they have
	LackingBytes map[string]int64 // what each member still has to copy, with the saved caches
	LargestBytes int64            // of one artifact or upload
	SomeInBucket bool             // some artifacts or uploads are in a bucket
}

// FileGroup counts artifacts and uploads whose pieces are on the same members.
type FileGroup struct {
	Count  int
	Pieces []Piece
}

// Piece is a part of the files in a group.
type Piece struct {
	Bytes   int64
	Holders []string
}

// TroubleOf says why the cluster cannot count on a member, or returns "".
func (f StopFacts) TroubleOf(m *pb.Member) string {
	switch status := f.Statuses[m.NodeId]; {
	case status == nil:
		return "does not answer"
	case !status.Ready:
		return "is not ready"
	case status.Disk != "":
		return "has a failing disk"
	case m.Health != statename.MemberHealthy:
		return "does not keep up with the leader"
	}
	return ""
}

func (f StopFacts) isWorking(m *pb.Member) bool { return f.TroubleOf(m) == "" }

func isVoter(m *pb.Member) bool { return m.Suffrage == statename.Voter }

// roleOf returns nil for a member without a recorded role.
func (f StopFacts) roleOf(m *pb.Member) *pb.MemberRole {
	i := slices.IndexFunc(f.Roles, func(r *pb.MemberRole) bool { return r.NodeId == m.NodeId })
	if i < 0 {
		return nil
	}
	return f.Roles[i]
}

// selectMembers returns the members for which isWanted is true, sorted by name.
func (f StopFacts) selectMembers(isWanted func(*pb.Member) bool) []*pb.Member {
	selected := slices.DeleteFunc(slices.Clone(f.Members), func(m *pb.Member) bool { return !isWanted(m) })
	slices.SortFunc(selected, func(a, b *pb.Member) int { return cmp.Compare(a.Name, b.Name) })
	return selected
}

// findMember returns nil if no member has the name or id.
func (f StopFacts) findMember(nameOrID string) *pb.Member {
	i := slices.IndexFunc(f.Members, func(m *pb.Member) bool { return m.Name == nameOrID || m.NodeId == nameOrID })
	if i < 0 {
		return nil
	}
	return f.Members[i]
}

func listNames(members []*pb.Member) string {
	var names []string
	for _, m := range members {
		names = append(names, m.Name)
	}
	return strings.Join(names, ", ")
}

func sortedUnique(texts []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(texts)))
}
