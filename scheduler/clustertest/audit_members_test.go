//go:build linux

package clustertest

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// The audit lists nodes that join, get a vote or return without their data, and names the node itself as
// the actor.
func TestTheAuditHasWhatNodesDoThemselves(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	fourth := c.AddNode("n4")
	fourth.Start()
	c.Wait("n4 to vote", func() bool { return countVoters(c) == 4 })
	fourth.Stop()
	fourth.Wipe()
	fourth.Start()
	admin := c.Client(c.Admin, c.Nodes[:3]...).RetryFor(Timeout).Admin()
	want := []string{"member.add", "member.promote", "member.remove", "member.add", "member.promote"}
	var have []string
	c.Wait("the audit of a node that came back empty", func() bool {
		list, err := admin.ListChanges(c.Context(), &pb.ListChangesRequest{})
		c.must(err)
		have = nil
		for _, change := range list.Changes {
			if change.Target != "n4" {
				continue
			}
			have = append(have, change.Action)
			if change.Who != "node:n4" || change.From == "" {
				t.Errorf("who did it is missing: %v", change)
			}
		}
		return len(have) >= len(want) || t.Failed()
	})
	if !slices.Equal(have, want) {
		t.Errorf("the audit has %v, want %v", have, want)
	}
}
