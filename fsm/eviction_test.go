package fsm_test

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// newLastAttemptState is newOfferState in a pool that allows as many attempts as the job has used, and one more.
func newLastAttemptState(t *testing.T, attempts uint32, change ...func(*pb.SubmitJob)) *offerState {
	s := newOfferState(t, fsm.FinalEvictionLevel, change...)
	s.mustApply(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{
		Name: s.currentJob().Pool, Config: &pb.PoolConfig{Attempts: attempts},
	}}})
	return s
}

// evictionTimes evict a job whose worker offers artifacts with a report, before or after the job has begun to wait.
var evictionTimes = map[string]func(*offerState, *pb.Outcome){
	"before the offer": func(s *offerState, report *pb.Outcome) {
		s.mustApply(fsmtest.Evict(s.Lease, "new disk"))
		s.State = restore(s.t, snapshot(s.t, s.State))
		s.offerArtifacts(report)
	},
	"in the wait": func(s *offerState, report *pb.Outcome) {
		s.offerArtifacts(report)
		s.mustApply(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, s.Lease, "receipt", 10))
		s.mustApply(fsmtest.Evict(s.Lease, "new disk"))
	},
}

func TestEvictedJobRunsAgainWithoutUsingItsLastAttempt(t *testing.T) {
	for name, evict := range evictionTimes {
		t.Run(name, func(t *testing.T) {
			s := newLastAttemptState(t, 1)
			evict(s, undeliveredSuccess)
			if again := s.offerArtifacts(undeliveredSuccess); again.AwaitsArtifacts {
				t.Error("a repeated offer makes the job wait")
			}
			j := s.currentJob()
			if j.State != pb.JobState_JOB_STATE_QUEUED || j.Failures != 0 {
				t.Errorf("the job is %+v", j)
			}
			if o := j.Last().Outcome; o.Kind != pb.OutcomeKind_OUTCOME_EVICTED || !strings.Contains(o.Message, "new disk") {
				t.Errorf("the attempt has ended as %v", o)
			}
			s.wantBundles()
			s.wantRefusal(fsmtest.Evict(s.Lease, "again"), fsm.Fenced, "has already ended")
			testenv.Must(t, s.Check())
		})
	}
}

func TestEvictionAfterLostLeaseTakesTheLossBack(t *testing.T) {
	s := newLastAttemptState(t, 2)
	s.loseLease(pb.OutcomeKind_OUTCOME_WORKER_LOST)
	evictionTimes["in the wait"](s, undeliveredSuccess)
	if j := s.currentJob(); j.State != pb.JobState_JOB_STATE_QUEUED || j.Failures != 0 {
		t.Errorf("the job is %+v", j)
	}
}

func TestEvictedDeploymentIsNotRepeatedAfterItsSuccess(t *testing.T) {
	for name, evict := range evictionTimes {
		for _, change := range []func(*pb.SubmitJob){withKey, withAtMostOnce} {
			s := newLastAttemptState(t, 3, change)
			evict(s, undeliveredSuccess)
			o := s.currentJob().Outcome
			if o.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_ERROR || !strings.Contains(o.Message, "new disk") {
				t.Errorf("%s: the job's outcome is %v", name, o)
			}
		}
	}
}

func TestEvictedJobKeepsResultThatNeedsNoFiles(t *testing.T) {
	for name, evict := range evictionTimes {
		s := newLastAttemptState(t, 3)
		evict(s, undeliveredFailure)
		if o := s.currentJob().Outcome; o.GetExitCode() != undeliveredFailure.ExitCode {
			t.Errorf("%s: the job's outcome is %v", name, o)
		}
	}
	s := newLastAttemptState(t, 3)
	s.mustApply(fsmtest.Evict(s.Lease, "new disk"))
	late := s.reportCommand(plainSuccess, &pb.FinishFacts{})
	late.GetFinishAttempt().Facts.StoresFiles = false
	s.mustApply(late)
	if o := s.currentJob().Outcome; o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("after a success without files, the job's outcome is %v", o)
	}
}

func TestCancellationInWaitForArtifactsIsNamed(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*pb.SubmitJob)
		report *pb.Outcome
		want   pb.OutcomeKind
	}{
		"last attempt": {jobTerms["plain"], undeliveredSuccess, pb.OutcomeKind_OUTCOME_CANCELLED},
		"failure":      {jobTerms["plain"], undeliveredFailure, pb.OutcomeKind_OUTCOME_FAILED},
		"deployment":   {withKey, undeliveredSuccess, pb.OutcomeKind_OUTCOME_WORKER_ERROR},
	} {
		s := newLastAttemptState(t, 1, test.change)
		s.offerArtifacts(test.report)
		s.mustApply(fsmtest.Cancel(s.Result.Job, "enough"))
		j := fsm.JobPB(s.currentJob(), false)
		if j.Outcome.GetKind() != test.want || !strings.Contains(j.Outcome.Message, "enough") {
			t.Errorf("%s: the job's outcome is %v", name, j.Outcome)
		}
		if o := j.Attempts[0].Outcome; !strings.Contains(o.Message, "a cancellation has ended the wait for its artifacts") {
			t.Errorf("%s: the attempt has ended as %v", name, o)
		}
	}
}
