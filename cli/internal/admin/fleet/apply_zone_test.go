//go:build linux

package fleet

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSetupApplyTakesZoneFromTheClusterOrWarns(t *testing.T) {
	for _, c := range []struct{ node, zoneOfPeer, wantZone, wantSaid string }{
		{"removed", "fra", "ams", "node removed gets zone ams"},
		{"forgotten", "fra", "", "warning: node forgotten gets no zone, although other nodes have one (fra)"},
		{"forgotten", "", "", ""},
	} {
		var said strings.Builder
		peer := &pb.NodeStatus{Name: "n1", Zone: c.zoneOfPeer, Members: []*pb.Member{{Name: "n1"}}}
		f := setup.NodeFile{Name: c.node}
		askForZones(t.Context(), zonedCluster{hopefulCluster{leader: peer}}).assignZone(&cmdenv.Env{Stderr: &said}, &f)
		if f.Zones[c.node] != c.wantZone || !strings.Contains(said.String(), c.wantSaid) || (said.Len() == 0) != (c.wantSaid == "") {
			t.Errorf("%+v: zone %q, and it says %q", c, f.Zones[c.node], &said)
		}
	}
}
