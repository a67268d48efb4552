// Package zones says which zone each member is in, for the services that place copies of files and logs.
// It decides nothing about votes.
package zones

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// survivableZones is the smallest number of zones with which a cluster must survive the loss of any
// one zone.
const survivableZones = 3

// Map has the zones of the members that have one.
type Map map[raftnode.NodeID]string

// Read returns the zones that the leader has recorded for some members.
func Read(store *state.Store, members []raftnode.Member) Map {
	z := Map{}
	store.View(func(st *fsm.State) {
		for _, role := range st.Autopilot().GetRoles() {
			id := raftnode.NodeID(role.NodeId)
			if role.Zone != "" && slices.ContainsFunc(members, func(m raftnode.Member) bool { return m.ID == id }) {
				z[id] = role.Zone
			}
		}
	})
	return z
}

// Together reports whether two members are known to be in the same zone.
func (m Map) Together(a, b raftnode.NodeID) bool { return m[a] != "" && m[a] == m[b] }

// Apart reports whether two members are known to be in different zones.
func (m Map) Apart(a, b raftnode.NodeID) bool { return m[a] != "" && m[b] != "" && m[a] != m[b] }

// NeedsTwo reports whether the cluster has at least survivableZones zones, so that acknowledged
// data should have copies in two zones.
func (m Map) NeedsTwo() bool {
	names := map[string]bool{}
	for _, name := range m {
		names[name] = true
	}
	return len(names) >= survivableZones
}

// SpansTwo reports whether some members are in at least two zones.
func (m Map) SpansTwo(ids []raftnode.NodeID) bool {
	return slices.ContainsFunc(ids, func(a raftnode.NodeID) bool {
		return slices.ContainsFunc(ids, func(b raftnode.NodeID) bool { return m.Apart(a, b) })
	})
}

// AddsZone reports whether a member is in a zone that none of the others is in.
func (m Map) AddsZone(id raftnode.NodeID, others []raftnode.NodeID) bool {
	return m[id] != "" && !slices.ContainsFunc(others, func(other raftnode.NodeID) bool { return m.Together(id, other) })
}
