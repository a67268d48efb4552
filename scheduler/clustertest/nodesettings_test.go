//go:build linux

package clustertest

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

func TestNodeSettingsAreOnlyForOperators(t *testing.T) {
	c := Start(t, Options{Nodes: 1, Change: func(config *scheduler.Config) {
		config.ReportSettings = func() *pb.NodeSettings { return &pb.NodeSettings{Files: []string{"node.env"}} }
	}})
	ctx, admin := c.Context(), c.Client(c.Admin).Members()
	c.Wait("the settings of n1", func() bool {
		report, _ := admin.GetAutopilot(ctx, &pb.GetAutopilotRequest{WithSettings: true})
		return len(report.GetLastSettings()) == 1 && report.LastSettings[0].Name == "n1"
	})
	worker := c.NewPool("linux", nil)
	reader, _ := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ})
	ofPool, _ := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_OPERATOR, Pools: []string{"linux"}})
	for name, members := range map[string]pb.MembershipClient{
		"admin": admin, "worker": c.Client(worker).Members(), "reader": c.Client(reader).Members(), "pool's operator": c.Client(ofPool).Members(),
	} {
		report, err := members.GetAutopilot(ctx, &pb.GetAutopilotRequest{WithSettings: true})
		c.must(err)
		status, err := members.Status(ctx, &pb.StatusRequest{WithSettings: true})
		c.must(err)
		if maySee := name == "admin"; (len(report.LastSettings) > 0) != maySee || (status.Settings != nil) != maySee {
			t.Errorf("the %s sees %v and %v", name, report.LastSettings, status.Settings)
		}
	}
}
