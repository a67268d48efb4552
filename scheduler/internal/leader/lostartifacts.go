package leader

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// A recovery or the end of a lease can lose artifacts that a worker has already stored. A job that has succeeded
// then runs again. But a failure stands, and a deployment is not repeated, so the operator must be told.

const (
	maxArtifactLosses    = 10 // that a leader remembers
	artifactLossLifetime = 24 * time.Hour
)

// noteLostArtifacts records that the report on a lease names artifacts that the cluster lacks.
func (t *term) noteLostArtifacts(lease fsm.LeaseID) {
	t.log.Warn("the cluster has lost the artifacts that a worker had stored", "lease", lease)
	l := t.Leader
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.artifactLosses, lease) {
		l.artifactLosses = append(l.artifactLosses[max(0, len(l.artifactLosses)+1-maxArtifactLosses):], lease)
	}
}

// LostArtifactsWarning names the jobs that have lately finished without their stored artifacts, or returns "".
func (l *Leader) LostArtifactsWarning() string {
	l.mu.Lock()
	leases := slices.Clone(l.artifactLosses)
	l.mu.Unlock()
	var jobs []string
	l.store.View(func(s *fsm.State) {
		for _, lease := range leases {
			j, _, ok := s.Attempt(lease)
			hasLostThem := ok && j.Last().Lease == lease && j.HasLostArtifacts()
			if hasLostThem && s.Now()-j.Settled < artifactLossLifetime.Milliseconds() {
				jobs = append(jobs, fmt.Sprint("job ", j.ID))
			}
		}
	})
	if len(jobs) == 0 {
		return ""
	}
	return fmt.Sprintf("stored artifacts were lost before the result arrived (%s): "+
		"rerun a job if you need them; this warning ends after a day",
		strings.Join(jobs, ", "))
}
