package scheduler

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode"
)

func TestDescribeKeysWarnsOfUnusedFiles(t *testing.T) {
	for _, c := range []struct {
		tls    mtls.State
		gossip raftnode.GossipKeyState
		want   string
	}{
		{},
		{gossip: raftnode.GossipKeyState{InUse: []string{"new", "old"}, InFile: "old"}},
		{gossip: raftnode.GossipKeyState{InUse: []string{"new"}, InFile: "old"}, want: "has the key old"},
		{gossip: raftnode.GossipKeyState{Refused: "too short"}, want: "too short"},
		{tls: mtls.State{Refused: "unknown authority"}, want: "unknown authority"},
	} {
		_, warnings := describeKeys(c.tls, c.gossip)
		if got := strings.Join(warnings, "; "); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
