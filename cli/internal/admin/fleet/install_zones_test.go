package fleet

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSetupSSHReadsZones(t *testing.T) {
	for flags, want := range map[string]string{
		"a=n1,n2 b=admin@n3": "[a a b]",
		"a=n1 b=n2 c=n3":     "[a b c]",
		"a=n1 b=n2":          "admin@n3 has no zone",
		"a=n1,n2 b=n2,n3":    "names n2 twice",
		"a=n1,n2,n3,w1":      `"w1" is not a node`,
		"a":                  "as in --zone fra=n1,n2",
		"a/b=n1,n2,n3":       "--zone a/b=n1,n2,n3: ",
	} {
		s := &installer{InstallOptions: InstallOptions{Zones: strings.Fields(flags)}, isNewPlan: true}
		for _, name := range []string{"n1", "n2", "n3"} {
			s.machines = append(s.machines, &sshMachine{Destination: sshshell.Destination{Text: "admin@" + name}, node: &setup.Node{Name: name}})
		}
		err := s.planZones()
		got := fmt.Sprint([]string{s.machines[0].zone, s.machines[1].zone, s.machines[2].zone})
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", flags, got, want)
		}
	}
}

// zonedCluster has the members n1 and n3, and remembers the zone of a node that was removed.
type zonedCluster struct{ hopefulCluster }

func (c zonedCluster) Members() pb.MembershipClient { return c }

func (zonedCluster) GetAutopilot(context.Context, *pb.GetAutopilotRequest, ...grpc.CallOption) (*pb.AutopilotStatus, error) {
	return &pb.AutopilotStatus{
		Members:   []*pb.MemberHealth{{Name: "n1", Role: &pb.MemberRole{Zone: "fra"}}, {Name: "n3", Role: &pb.MemberRole{Zone: "lon"}}},
		LastZones: []*pb.NodeZone{{Name: "removed", Zone: "ams"}},
	}, nil
}

func TestSetupSSHTakesZonesFromTheCluster(t *testing.T) {
	for _, c := range []struct {
		node, flag string
		identity   setup.Identity
		wantZone   string
		wantSaid   string
	}{
		{node: "n3", wantZone: "lon"},
		{node: "n3", flag: "fra", wantZone: "fra"},
		{node: "n3", flag: "Lon", wantZone: "Lon", wantSaid: "n3 begins the new zone Lon. So far the cluster has these zones: fra, lon."},
		{node: "removed", wantZone: "ams"},
		{node: "removed", flag: "ams", wantZone: "ams"},
		{node: "removed", flag: "fra", wantZone: "fra"},
		{node: "n4", flag: "ams", wantZone: "ams", wantSaid: "n4 begins the new zone ams"},
		{node: "n4", wantSaid: "n4 gets no zone"},
		{node: "n3", identity: setup.Identity{Node: "n3", Zone: "ams"}, wantZone: "ams"},
		{node: "n3", flag: "fra", identity: setup.Identity{Node: "n3", Zone: "lon"}, wantZone: "fra", wantSaid: "a node already"},
	} {
		m := &sshMachine{node: &setup.Node{Name: c.node}, zone: c.flag, identity: c.identity}
		s := &installer{Env: &cmdenv.Env{Stderr: io.Discard}, machines: []*sshMachine{m}}
		s.members = []*pb.Member{{Name: "n1"}, {Name: "n3"}}
		s.learnZones(t.Context(), zonedCluster{}, nil)
		err := s.chooseZone(m)
		said := s.describeZoneDoubts()
		if err != nil {
			said = err.Error()
		}
		if m.zone != c.wantZone || !strings.Contains(said, c.wantSaid) || (said == "") != (c.wantSaid == "") {
			t.Errorf("%+v: zone %q, and it says %q", c, m.zone, said)
		}
	}
}

func TestSetupSSHWarnsOfAProfileThatIsTooQuick(t *testing.T) {
	for _, c := range []struct {
		profile   string
		roundTrip time.Duration
		want      string
	}{
		{"wan", time.Millisecond, ""},
		{"wan", 150 * time.Millisecond, ""},
		{"default", 9 * time.Millisecond, ""},
		{"default", 30 * time.Millisecond, "use --profile wan"},
		{"local", 8 * time.Millisecond, "use --profile default"},
		{"wan", time.Second, "No profile"},
	} {
		s := &installer{plan: setup.Plan{Profile: c.profile}, isNewPlan: true}
		if got := s.adviseOnProfile(c.roundTrip); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s with %v: %q, want %q", c.profile, c.roundTrip, got, c.want)
		}
	}
}

// hopefulCluster is a cluster whose leader claims to survive the loss of any zone.
type hopefulCluster struct {
	pb.MembershipClient
	leader *pb.NodeStatus
}

func (c hopefulCluster) Members() pb.MembershipClient { return c }
func (hopefulCluster) Admin() pb.AdminServiceClient   { return nil }

func (c hopefulCluster) Survey(context.Context) []client.NodeReport {
	return []client.NodeReport{{Status: c.leader}}
}

func (hopefulCluster) GetAutopilot(context.Context, *pb.GetAutopilotRequest, ...grpc.CallOption) (*pb.AutopilotStatus, error) {
	return &pb.AutopilotStatus{ZoneTolerance: &pb.ZoneTolerance{Survived: []string{"a", "b", "c"}}}, nil
}

func TestSetupSSHSaysWhichZonesAreSurvived(t *testing.T) {
	var said strings.Builder
	s := &installer{Env: &cmdenv.Env{Stdout: &said, Now: time.Now}, machines: []*sshMachine{{zone: "a"}}}
	s.reportZones(t.Context(), hopefulCluster{leader: &pb.NodeStatus{Name: "n1", State: "leader"}})
	if !strings.Contains(said.String(), "survives the loss of any zone") {
		t.Errorf("it says %q", &said)
	}
}
