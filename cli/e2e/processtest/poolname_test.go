//go:build linux

package processtest

import (
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// testReusedPoolName: the capabilities that name a deleted pool work in a new one, and an admin is told which.
func testReusedPoolName(w *world) {
	w.createPool("reused", &pb.PoolConfig{})
	team, teamID := w.createCapability("team.cap", &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_OPERATOR, Pools: []string{"reused"}})
	_, revokedID := w.createCapability("revoked.cap", &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_READ, Pools: []string{"reused"}})
	w.ok(w.AdminFile, "cap", "revoke", revokedID)
	for _, args := range [][]string{{"pool", "delete", "reused"}, {"pool", "create", "reused", "--worker-cap", w.Path("reused-again.cap")}} {
		a := w.weir(w.AdminFile, args...)
		w.checkAnswer(a, 0, teamID+": operator in reused", "weir cap revoke "+teamID)
		if a.Out != "" || strings.Count(a.Err, "weir:   cap-") != 1 {
			w.t.Errorf("%v prints %q, and says:\n%s", args, a.Out, a.Err)
		}
	}
	a := w.weir(team, "pool", "delete", "reused")
	w.checkAnswer(a, 0, "stay valid", "stay readable")
	if strings.Contains(a.Err, "cap-") || strings.Contains(a.Err, "could not") {
		w.t.Errorf("an operator is told:\n%s", a.Err)
	}
}
