package raftnode

import "testing"

// Followers replace a leader after one heartbeat timeout of silence. With a longer lease, that would depose
// leaders that Raft lets stay.
func TestNoLeaseOutlastsTheHeartbeatTimeout(t *testing.T) {
	for _, p := range []Profile{Local, Default, WAN} {
		if p.Lease > p.Heartbeat {
			t.Errorf("%s: the lease is %v, and the heartbeat timeout only %v", p.Name, p.Lease, p.Heartbeat)
		}
	}
}
