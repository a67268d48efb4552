package failures

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestBlameNeedsAFailureAfterSuccessesElsewhere(t *testing.T) {
	s := newStory(t)
	s.fail(Threshold, "test", "w1")
	s.succeed(Threshold, "test", "w2")
	s.expectBlamed() // a bad commit and its fix would look the same
	s.fail(1, "test", "w1")
	s.expectBlamed("w1")

	b := s.BlameOf("w1")
	if b.Failures() != Threshold+1 || b.PauseEnd() != s.now+firstPause || !b.Affects("ann") || b.Affects("bob") {
		t.Errorf("at %d the blame is %+v", s.now, b)
	}
	s.now += firstPause
	s.fail(1, "test", "w1")
	if b.Failures() != Threshold+2 || b.PauseEnd() != s.now+2*firstPause {
		t.Errorf("after a failed trial at %d the blame is %+v", s.now, b)
	}
}

func TestBlameSparesAWorkerIfChanceExplainsItsFailures(t *testing.T) {
	for name, runElsewhere := range map[string]func(*story){
		"many tries end with one fix": func(s *story) { s.succeed(1, "test", "w2") },
		"the work is flaky": func(s *story) {
			for range 10 {
				s.fail(1, "test", "w2")
				s.succeed(1, "test", "w2")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStory(t)
			s.fail(Threshold, "test", "w1")
			runElsewhere(s)
			s.fail(1, "test", "w1")
			s.expectBlamed()
		})
	}
}

func TestBlameSparesTheWorkerOfAVariantThatNeverSucceeds(t *testing.T) {
	s := newStory(t)
	broken := &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"false"}}}}
	s.spec = broken
	s.fail(Threshold, "test", "w1")
	s.spec = nil
	s.succeed(Threshold, "test", "w2")
	s.spec = broken
	s.fail(1, "test", "w1")
	s.expectBlamed()
}

func TestBlameIsNotExcusedByASecondBrokenWorker(t *testing.T) {
	s := newStory(t)
	s.fail(Threshold, "test", "w2")
	s.breakWorker("w1")
}

func TestBlameEndsIfTheFailedWorkSucceeds(t *testing.T) {
	s := newStory(t)
	s.breakWorker("w1")
	s.succeed(1, "test", "w1")
	s.expectBlamed()
	s.expectSuspects(nil)
}

func TestBlameEndsAfterFiveSuccessesOfTheAffectedClients(t *testing.T) {
	s := newStory(t)
	s.breakWorker("w1")
	s.client = "bob"
	s.succeed(Threshold, "lint", "w1")
	s.client = "ann"
	s.succeed(Threshold-1, "lint", "w1")
	s.expectBlamed("w1")
	s.succeed(1, "lint", "w1")
	s.expectBlamed()
}
