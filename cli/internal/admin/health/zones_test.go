package health

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestWarnOfLastThirdZone(t *testing.T) {
	for _, c := range []struct {
		members, leaving string // a name's first letter is its zone
		warns            bool
	}{
		{"a1 a2 b1 c1", "c1", true},
		{"a1 a2 b1 c1", "id-c1", true},
		{"a1 a2 b1 c1", "a1", false},
		{"a1 b1 c1 d1", "d1", false},
		{"a1 a2 b1", "b1", false},
		{"a1 b1", "unknown", false},
	} {
		report := &pb.AutopilotStatus{}
		for name := range strings.FieldsSeq(c.members) {
			report.Members = append(report.Members, &pb.MemberHealth{Name: name, Role: &pb.MemberRole{NodeId: "id-" + name, Zone: name[:1]}})
		}
		if text := WarnOfLastThirdZone(report, c.leaving); (text != "") != c.warns {
			t.Errorf("%+v: %q", c, text)
		}
	}
}

func TestNoZoneIsSurvivedUnderAnOlderLeader(t *testing.T) {
	upgraded := &pb.NodeStorage{}
	for _, c := range []struct {
		leaderStorage *pb.NodeStorage
		claimed       *pb.ZoneTolerance
		want          string
	}{
		{upgraded, &pb.ZoneTolerance{Survived: []string{"a", "b", "c"}}, "The cluster survives the loss of any zone."},
		{nil, &pb.ZoneTolerance{Survived: []string{"a", "b", "c"}}, "loss of zone a or b or c. Upgrade n2: "},
		{nil, &pb.ZoneTolerance{Survived: []string{"a"}, NotSurvived: []string{"b"}, Advice: "Add a node."}, "zone a or b. Add a node. Upgrade n2: "},
	} {
		discountOlderLeader(c.claimed, []*pb.StatusOfNode{
			{Name: "n1", Status: &pb.NodeStatus{State: "follower", Storage: upgraded}},
			{Name: "n2", Status: &pb.NodeStatus{State: "leader", Storage: c.leaderStorage}},
			{Name: "n3", Error: "no answer"},
		})
		if got := DescribeZoneTolerance(c.claimed)[0]; !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
