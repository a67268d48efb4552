//go:build linux

package clustersim

import (
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

func tellOfWorkerTrouble(t *testing.T, play func(*workerTrouble)) {
	tell(t, wholeCluster(), func(s *stage) { s.runWorkerTrouble(play, s.noise.fork()) })
}

func TestScenarioJobsOfOneDeadWorkerMoveInTime(t *testing.T) {
	tellOfWorkerTrouble(t, (*workerTrouble).loseFullWorker)
}

func TestScenarioMovedJobDoesNotWaitForItsOwnKey(t *testing.T) {
	tellOfWorkerTrouble(t, func(t *workerTrouble) {
		t.cutOffFromGit()
		moved := t.awaitJob(t.jobs[0], "finish", hasFinished)
		t.require(hasMoved(&moved.Attempts[0]) && moved.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED, "the job has %v", moved.Attempts)
	})
}

func TestScenarioJobWithoutAccessKeepsItsAttemptsForAnUnreadyWorker(t *testing.T) {
	tellOfWorkerTrouble(t, func(t *workerTrouble) {
		t.lockOutBesideUnreadyWorkers()
		t.requireSuccess(t.jobs[0])
	})
}

func TestScenarioWaitForAnUnreadyWorkerEnds(t *testing.T) {
	tellOfWorkerTrouble(t, func(t *workerTrouble) {
		j, makeReady := t.lackAccessBesideUnreadyWorkers()
		defer makeReady()
		t.sleep(unreadyWait - time.Second)
		t.require(j.isOpen(), "the job has not waited")
		t.awaitJobs(30 * time.Second)
		t.require(!j.isOpen(), "the job waits more than once")
	})
}

func TestScenarioEvictionEndsTheWaitForArtifacts(t *testing.T) {
	tellOfWorkerTrouble(t, func(t *workerTrouble) {
		release := t.steerToVictim()
		t.beginOnVictim("worker-no-upload")
		j := t.submitWithArtifact(t.beats(0.5), false)
		t.awaitExit(j)
		t.interruptUpload(j)
		release()
		t.sleep(3 * t.ttl)
		t.require(j.isOpen(), "the job has not waited for its artifacts")
		t.evictFromVictim()
		t.requireSuccess(j)
	})
}

// Earlier jobs whose uploads hang would fill the victim, until the worker gives them up after 90 minutes.
func TestScenarioDelayOfArtifactsBeginsOnAFullWorker(t *testing.T) {
	tellOfWorkerTrouble(t, func(t *workerTrouble) {
		release := t.steerToVictim()
		for range workerSlots {
			t.awaitBuilder(t.submitWithArtifact(t.beats(20), false))
		}
		release()
		t.delayArtifacts()
	})
}

// The simulation does not know that the job asks for a label, so it must take that wait for one in vain.
func TestVerdictOnWaitInVain(t *testing.T) {
	result := runScenario(t, wholeCluster(), func(s *stage) {
		spec := newSpec(time.Second, false)
		spec.Labels = []*pb.Label{{Name: "arch", Value: "none"}}
		j := s.level.(*clusterLevel).submitSpec(spec)
		s.sleep(10 * time.Second)
		s.cancelJob(j)
		s.finish()
	})
	if result.hasPassed || !strings.Contains(result.linesWith(problemMark), "waits-in-vain") {
		t.Errorf("passed: %v\n%s", result.hasPassed, result.describeFailure())
	}
}
