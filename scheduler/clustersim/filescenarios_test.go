//go:build linux

package clustersim

import (
	"testing"
	"time"
)

// A client reaches only one follower, which stores a piece on itself and on a node that the leader cannot ask.
func TestScenarioUploadWaitsForUnconfirmedCopies(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		l := s.level.(*clusterLevel)
		leader, a, b := s.roles()
		s.closePortFor(leader, s.outside[0])
		s.closePortFor(b, s.outside[0])
		s.rejectBetween(leader, b)
		s.dropLargeCommands(a, leader)
		s.after(40*time.Second, s.endFaults)
		spec := newSpec(time.Second, false)
		upload := &source{names: []string{"source" + largeSuffix}}
		expectFiles(spec, upload.names)
		s.requireSuccess(l.submitWithSource(spec, upload))
	})
}
