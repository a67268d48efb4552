package stopcheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

// MinSafeZones is the number of zones that a cluster needs in order to survive the loss of any one
// zone.
const MinSafeZones = 3

// zoneOf returns a member's zone. It prefers the member's own status to the leader's record, which
// lags by some seconds. It returns "" until the leader has recorded any role.
func (f StopFacts) zoneOf(m *pb.Member) string {
	if status := f.Statuses[m.NodeId]; status != nil && len(f.Roles) > 0 {
		return status.Zone
	}
	return f.roleOf(m).GetZone()
}

// zonesOf returns the names of the members' zones, sorted.
func (f StopFacts) zonesOf(members []*pb.Member) (zones []string) {
	for _, m := range members {
		if zone := f.zoneOf(m); zone != "" {
			zones = append(zones, zone)
		}
	}
	return sortedUnique(zones)
}

// CheckZones says which zones the cluster could lose now, one at a time. It returns nil if no member has a zone.
func (f StopFacts) CheckZones() *pb.ZoneTolerance {
	zones := f.zonesOf(f.Members)
	if len(zones) == 0 {
		return nil
	}
	t := &pb.ZoneTolerance{}
	twins := FindTwinZones(zones)
	var losses []loss
	for _, zone := range zones {
		// A member without a zone may be in any zone, so count it as lost too.
		lost := f.selectMembers(func(m *pb.Member) bool { return f.zoneOf(m) == zone || f.zoneOf(m) == "" })
		l := f.assessLoss(setOf(lost...))
		// This is no part of assessLoss, since nodes must be able to stop one by one to get a new bucket.
		leavesMixedBuckets := len(f.groupByBucket(setOf(lost...))) > 1
		keepsWorking := l.keepsLeader() && l.keepsStorage()
		isInDoubt := leavesMixedBuckets || slices.Contains(twins, zone)
		if keepsWorking && !isInDoubt {
			t.Survived = append(t.Survived, zone)
		} else {
			t.NotSurvived = append(t.NotSurvived, zone)
			losses = append(losses, l)
		}
	}
	switch {
	case len(twins) > 0:
		t.Advice = fmt.Sprintf("The zones %s differ only in case, so they may be one site. Give each site one name.",
			strings.Join(twins, " and "))
	case slices.ContainsFunc(losses, func(l loss) bool { return !l.keepsLeader() }):
		t.Advice = f.adviseOnVotes(losses)
	case len(f.groupByBucket(nil)) > 1:
		t.Advice = f.DescribeMixedBuckets()
	default:
		t.Advice = adviseOnStorage(losses)
	}
	return t
}

// FindTwinZones returns the zones whose names differ from another's only in case.
func FindTwinZones(zones []string) (twins []string) {
	for _, zone := range zones {
		if slices.ContainsFunc(zones, func(other string) bool { return other != zone && strings.EqualFold(other, zone) }) {
			twins = append(twins, zone)
		}
	}
	return sortedUnique(twins)
}

// adviseOnVotes says why the loss of some zone would leave no leader, and what to do.
func (f StopFacts) adviseOnVotes(losses []loss) string {
	unzoned := f.selectMembers(func(m *pb.Member) bool { return isVoter(m) && f.zoneOf(m) == "" })
	demoted := f.selectMembers(func(m *pb.Member) bool { return f.roleOf(m).GetDemoted() && f.zoneOf(m) != "" })
	candidates := f.selectMembers(func(m *pb.Member) bool { return !f.roleOf(m).GetDemoted() })
	switch failures := f.describeFailures(); {
	case len(unzoned) > 0:
		return fmt.Sprintf("Some voters have no zone, so they may be in any. Give --zone to %s.", listNames(unzoned))
	case len(f.zonesOf(f.Members)) < MinSafeZones:
		return "That takes nodes in three zones: add a node in another zone."
	case len(f.zonesOf(candidates)) < MinSafeZones:
		return fmt.Sprintf("Only nodes in three zones can share the votes safely. Run 'weir raft promote' for %s.", listNames(demoted))
	case failures != "":
		return fmt.Sprintf("The leader cannot count on %s. Start or reconnect what has failed, or add a node in a further zone.", failures)
	}
	for _, l := range losses {
		if l.brokenLink != "" {
			return "Node " + l.brokenLink + ". Check the network and the firewalls between them."
		}
	}
	return "Autopilot is about to move votes. If this lasts, read the leader's log."
}

// describeFailures names the failed voters, and the members of the zones in which no member works.
func (f StopFacts) describeFailures() string {
	workingZones := f.zonesOf(f.selectMembers(f.isWorking))
	var texts []string
	for _, m := range f.selectMembers(func(m *pb.Member) bool { return !f.isWorking(m) && f.zoneOf(m) != "" }) {
		state := m.Health
		if state == statename.MemberHealthy {
			state = f.TroubleOf(m)
		}
		if isVoter(m) || !slices.Contains(workingZones, f.zoneOf(m)) {
			texts = append(texts, fmt.Sprintf("%s (zone %s, %s)", m.Name, f.zoneOf(m), state))
		}
	}
	return strings.Join(texts, ", ")
}

// adviseOnStorage says which files and logs depend on the zones that cannot be lost, and what to do.
func adviseOnStorage(losses []loss) string {
	var all loss
	for _, l := range losses {
		all.noRoom = append(all.noRoom, l.noRoom...)
		all.evictors = append(all.evictors, l.evictors...)
		all.lastBucketUsers = append(all.lastBucketUsers, l.lastBucketUsers...)
		all.onlyFiles += l.onlyFiles
		all.onlyLogs += l.onlyLogs
		all.unfinishedLogs += l.unfinishedLogs
	}
	var sentences []string
	add := func(format string, args ...any) { sentences = append(sentences, fmt.Sprintf(format, args...)) }
	if len(all.noRoom) > 0 {
		add("Too few of the other voters could store new files (%s): %s.", strings.Join(sortedUnique(all.noRoom), ", "), roomAdvice)
	}
	if len(all.lastBucketUsers) > 0 {
		add("Only %s can read the files in the bucket: %s.", strings.Join(sortedUnique(all.lastBucketUsers), ", "), bucketAdvice)
	}
	if all.onlyFiles > 0 {
		add("Some artifacts or uploads are only there (%d). Wait until the other zones have copied them.", all.onlyFiles)
	}
	if all.onlyLogs > 0 {
		add("Some build logs are only there (%d): %s.", all.onlyLogs, adviseOnLogs(all.evictors))
	}
	if all.unfinishedLogs > 0 {
		add("The ends of some build logs are only there (%d): start their workers, or restart a node in another zone.", all.unfinishedLogs)
	}
	return strings.Join(sentences, " ")
}
