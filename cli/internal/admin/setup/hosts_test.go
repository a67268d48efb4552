package setup

import (
	"fmt"
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestListHostsCombinesPlanAndCluster(t *testing.T) {
	plan, err := NewPlan([]string{"n1.example.org", "n2.example.org", "n3.example.org"}, "linux", "wan")
	testenv.Must(t, err)
	plan.Logins = map[string]string{"n1": "admin@n1", "n3": "n3"}
	plan.Workers = []PlannedWorker{{"old-name", "arm", "ssh://gate:2201"}, {"gone", "linux", "gone"}}
	members := []*pb.Member{{Name: "n4", Address: "10.0.0.4:7000"}, {Name: "n1", Address: "n1.example.org:7000"}, {Name: "n2", Address: "moved:7000"}}
	workers := []*pb.Worker{{Pool: "arm", Name: "old-name"}, {Pool: "linux", Name: "n1"}, {Pool: "linux", Name: "n2"}, {Pool: "linux", Name: "by-hand"}}
	var got []string
	for _, h := range plan.ListHosts(members, workers) {
		line := fmt.Sprint(h.Login, " guess=", h.IsGuess)
		if h.Node != nil {
			line += fmt.Sprintf(", node %s listed=%v", h.Node.Name, h.Member != nil)
		}
		for _, w := range h.Workers {
			line += fmt.Sprintf(", worker %s/%s listed=%v", w.Pool, w.Name, w.Status != nil)
		}
		got = append(got, line)
	}
	want := []string{
		"admin@n1 guess=false, node n1 listed=true, worker linux/n1 listed=true",
		"moved guess=true, node n2 listed=true, worker linux/n2 listed=true",
		"n3 guess=false, node n3 listed=false",
		"10.0.0.4 guess=true, node n4 listed=true",
		"ssh://gate:2201 guess=false, worker arm/old-name listed=true",
		"gone guess=false, worker linux/gone listed=false",
		"by-hand guess=true, worker linux/by-hand listed=true",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}
