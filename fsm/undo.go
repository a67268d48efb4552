package fsm

import (
	"cmp"
	"slices"
)

// displacedLogRetention is how long nodes keep the logs that a restore has displaced, in ms.
const displacedLogRetention = 24 * 3600 * 1000

// KeepsDisplacedLogs reports whether the state was restored so recently that nodes must keep
// logs that it does not refer to.
func (s *State) KeepsDisplacedLogs() bool { return s.now < s.keepLogsUntil }

// markForeignAdmins marks the admin and backup capabilities of a restored state that come from
// another cluster. It leaves unmarked any that the replaced state has as its own.
func (s *State) markForeignAdmins(old *State, cluster string) {
	for _, c := range slices.Collect(s.caps.values()) {
		if !c.survivesRestore() {
			continue
		}
		marked := *c
		marked.fromCluster = cmp.Or(c.fromCluster, cluster)
		if own, known := old.CapabilityByHash(c.Token[:]); known && own.fromCluster == "" {
			marked.fromCluster = ""
		}
		s.caps.set(c.number, &marked)
	}
}
