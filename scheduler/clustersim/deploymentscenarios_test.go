//go:build linux

package clustersim

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// With the default profile, a lease lasts 15 s, and an at-most-once job then gets 20 s more.

func newDeployment(takes time.Duration, hasKey bool) *pb.JobSpec {
	spec := newSpec(takes, hasKey)
	spec.AtMostOnce = true
	return spec
}

// cutOffWorkers drops all packets of the pool's workers.
func (s *stage) cutOffWorkers() *activeFault {
	var workers []*host
	for _, k := range s.level.(*clusterLevel).workers {
		workers = append(workers, k.host)
	}
	return s.disturb("cut off the workers", &filter{matches: bothWays(workers, hostsOf(s.machines)), drops: true})
}

// requireSuccess compares a job's result with the account of builds, which itself reports any second start.
func (s *stage) requireSuccess(j *job) {
	stored := s.awaitJob(j, "finish", hasFinished)
	b, _ := s.level.(*clusterLevel).builds.findBuild(stored.Last().Lease)
	s.require(stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED && b.exit == stored.Outcome.Kind,
		"the job has %v, and its build %v", stored.Outcome, b.exit)
}

func TestScenarioDeploymentOutlastsItsWorkersAbsence(t *testing.T) {
	tellInEveryRun(t, wholeCluster(), func(s *stage) {
		l := s.level.(*clusterLevel)
		l.workers[1].kill()
		s.sleep(time.Second)
		deployment, other := l.submitSpec(newDeployment(40*time.Second, false)), l.submitJob(40*time.Second, false)
		s.awaitStart(deployment)
		s.awaitStart(other)
		cut := s.cutOffWorkers()
		s.awaitJob(other, "lose its lease", (*fsm.Job).Waiting)
		s.require(time.Since(cut.begun) < 17*time.Second, "the ordinary job has moved late")
		s.sleep(12 * time.Second)
		cut.end()
		s.requireSuccess(deployment)
	})
}

// The longer lease replaces the wait for a result, and a cancellation does not wait for it.
func TestScenarioDeploymentOfLostWorkerEndsInTime(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		l := s.level.(*clusterLevel)
		lost, cancelled := l.submitSpec(newDeployment(time.Minute, false)), l.submitSpec(newDeployment(time.Minute, false))
		s.awaitStart(lost)
		s.awaitStart(cancelled)
		cut := s.cutOffWorkers()
		s.sleep(20 * time.Second)
		s.cancelJob(cancelled)
		s.awaitJob(cancelled, "finish", hasFinished)
		s.require(time.Since(cut.begun) < 23*time.Second, "the cancellation is late")
		stored := s.awaitJob(lost, "finish", hasFinished)
		s.require(stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_LOST && time.Since(cut.begun) < 38*time.Second, "the job has %v", stored.Outcome)
	})
}

func (s *stage) cancelJob(j *job) {
	must(s.call("cancel a job", func(ctx context.Context) error {
		_, err := s.level.(*clusterLevel).admin.Jobs().Cancel(ctx, &pb.CancelRequest{Id: uint64(j.id)})
		return err
	}))
}

func TestScenarioDeploymentWhoseGrantNeverArrivedRuns(t *testing.T) {
	for name, hasKey := range map[string]bool{"key": true, "no-key": false} {
		t.Run(name, func(t *testing.T) {
			tell(t, wholeCluster(), func(s *stage) {
				cut := s.cutOffWorkers()
				j := s.level.(*clusterLevel).submitSpec(newDeployment(time.Second, hasKey))
				s.awaitJob(j, "get a lease", func(stored *fsm.Job) bool { return stored.Lease != 0 })
				s.sleep(22 * time.Second)
				cut.end()
				s.requireSuccess(j)
			})
		})
	}
}

// The deployment starts, but no report of that arrives. Its worker returns without the journal that it had.
func TestScenarioLostJournalProvesNothing(t *testing.T) {
	for name, c := range map[string]struct{ hasKey, isReplaced bool }{
		"missing": {}, "missing-key": {hasKey: true}, "replaced": {isReplaced: true}, "replaced-key": {hasKey: true, isReplaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			tell(t, wholeCluster(), func(s *stage) {
				l := s.level.(*clusterLevel)
				k := l.workers[0]
				l.workers[1].kill()
				s.sleep(time.Second)
				oldJournal, err := os.ReadFile(filepath.Join(k.dir, "journal"))
				must(err)
				if c.isReplaced {
					s.requireSuccess(l.submitJob(time.Second, false))
				}
				s.disturb("mute "+k.name, &filter{matches: s.net.onOpenConns(k.host), drops: true})
				j := l.submitSpec(newDeployment(10*time.Second, c.hasKey))
				s.awaitStart(j)
				restart := cutWorkerPower(s.world, k)
				must(os.Remove(filepath.Join(k.dir, "journal")))
				if c.isReplaced {
					must(os.WriteFile(filepath.Join(k.dir, "journal"), oldJournal, 0o600))
				}
				s.sleep(20 * time.Second)
				restart()
				stored := s.awaitJob(j, "finish", hasFinished)
				s.require(stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_LOST, "the job has %v", stored.Outcome)
			})
		})
	}
}

func TestScenarioDeploymentWithKeyIsKnownToBeStopped(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		j, cut := s.loseWorkersDuring(newDeployment(time.Minute, true))
		cut.end()
		shown := fsm.JobPB(s.awaitJob(j, "finish", hasFinished), false).Outcome
		s.require(strings.Contains(shown.Message, "stopped while it ran"), "the job has %v", shown)
	})
}
