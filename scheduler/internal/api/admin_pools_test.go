package api

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A new pool has learning and stealing turned on, unless the request turns them off. The request
// itself is not modified.
func TestPoolsLearnAndStealByDefault(t *testing.T) {
	for _, c := range []struct {
		given *pb.PoolConfig
		learn bool
		steal bool
	}{
		{nil, true, true},
		{&pb.PoolConfig{Attempts: 2}, true, true},
		{&pb.PoolConfig{Learn: pb.Switch_SWITCH_ON, Steal: pb.Switch_SWITCH_OFF}, true, false},
		{&pb.PoolConfig{Learn: pb.Switch_SWITCH_OFF}, false, true},
	} {
		before := proto.Clone(c.given)
		got := (&fsm.Pool{Config: withExplicitDefaults(c.given)}).Limits()
		if got.Learn == pb.Switch_SWITCH_ON != c.learn || got.Steal == pb.Switch_SWITCH_ON != c.steal || !proto.Equal(before, c.given) {
			t.Errorf("%v: learns: %v, steals: %v; want %v, %v", c.given, got.Learn, got.Steal, c.learn, c.steal)
		}
	}
}
