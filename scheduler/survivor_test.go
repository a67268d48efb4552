package scheduler

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// Two of five nodes are left. The log of n1 ends with entry 100 in term 4.
func TestAdviceForASurvivor(t *testing.T) {
	const fine = "<nil>"
	candidate := func(term, index uint64) *pb.SurvivorMember {
		return &pb.SurvivorMember{State: "candidate", ClusterId: "c", LastTerm: term, LastIndex: index}
	}
	leader := func(cluster string) *pb.SurvivorMember {
		return &pb.SurvivorMember{State: "leader", ClusterId: cluster}
	}
	for name, c := range map[string]struct {
		n2              *pb.SurvivorMember
		recover, follow string
	}{
		"stopped":                       {&pb.SurvivorMember{}, fine, "does not answer"},
		"a longer log":                  {candidate(4, 101), "n2 is newer", "was not recovered"},
		"a longer log of an older term": {candidate(3, 101), fine, "was not recovered"},
		"a shorter log of a newer term": {candidate(5, 99), "n2 is newer", "was not recovered"},
		"the old leader":                {leader("c"), "has a leader", "was not recovered"},
		"recovered":                     {leader("c.1-ab-4-100"), "--member n2,n1", fine},
		"recovered from an older log":   {leader("c.1-ab-4-99"), "weir server reset --force", "this node has entry 100 in term 4"},
		"recovered twice":               {leader("c.2-ab-6-200"), "has a leader", "weir server reset"},
	} {
		c.n2.Name = "n2"
		s := &Survivor{cfg: Config{Join: []string{"n2:7000"}}, Survivor: &pb.Survivor{
			Name: "n1", ClusterId: "c", LastTerm: 4, LastIndex: 100, Members: []*pb.SurvivorMember{{State: "this node"}, c.n2, {}, {}, {}},
		}}
		for _, m := range s.Members {
			m.Suffrage = "voter"
		}
		if got := fmt.Sprint(s.Alternative()); !strings.Contains(got, c.recover) {
			t.Errorf("%s: recover n1: %s, want %s", name, got, c.recover)
		}
		if got := fmt.Sprint(s.MayFollow(c.n2)); !strings.Contains(got, c.follow) {
			t.Errorf("%s: follow n2: %s, want %s", name, got, c.follow)
		}
	}
}
