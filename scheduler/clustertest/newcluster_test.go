//go:build linux

package clustertest

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// The defaults of a pool depend on the feature level, which rises between two tries of one call.
func TestCreatePoolIsRepeatedAfterTheLevelHasRisen(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{Older: fsm.ShareRuleLevel - 1})
	admin := c.Client(c.Admin).Admin()
	req := &pb.CreatePoolRequest{Name: "p", WorkerTokenSha256: client.TokenHash(capability.NewToken())}
	c.must(errorOf(admin.CreatePool(c.Context(), req)))
	older := c.Nodes[len(c.Nodes)-1]
	older.Stop()
	older.Level = 0
	older.Start()
	c.Wait("the newest level", func() bool { return agreedLevel(c.Leader()) == fsm.FeatureLevel })
	if _, err := admin.CreatePool(c.Context(), req); err != nil {
		t.Errorf("the same call again: %v", err)
	}
	req.Config = &pb.PoolConfig{Attempts: 7}
	if _, err := admin.CreatePool(c.Context(), req); client.Reason(err) != reason.Conflict {
		t.Errorf("a call with other settings: %v", err)
	}
}

// While a member has not told its release, the cluster cannot raise its first level. A pool that is
// created meanwhile must wait: it would be refused, or keep the defaults of the first release.
func TestNewClusterWaitsForASlowMember(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{Older: fsm.InitialLevel})
	slow := c.Nodes[len(c.Nodes)-1]
	slow.Stop()
	slow.Level = 0
	earlier := c.Leader() // it has heard the older release, so start a new term
	earlier.Stop()
	earlier.Start()
	admin := pb.NewAdminServiceClient(rawConn(t, c, c.Admin, c.Leader()))
	req := &pb.CreatePoolRequest{Name: "p", WorkerTokenSha256: client.TokenHash(capability.NewToken())}
	if _, err := admin.CreatePool(withBearerToken(c.Context(), c.Admin), req); err == nil || client.Refused(err) {
		t.Fatalf("have %v, want to be asked to try again", err)
	}
	slow.Start()
	made, err := c.Client(c.Admin).Admin().CreatePool(c.Context(), req)
	c.must(err)
	if shares := made.Pool.Config.Shares; shares != pb.ShareRule_SHARE_RULE_LOAD {
		t.Errorf("the pool has the rule %v", shares)
	}
}

func agreedLevel(n *Node) (level uint32) {
	n.Server.Store().View(func(s *fsm.State) { level = s.FeatureLevel() })
	return level
}
