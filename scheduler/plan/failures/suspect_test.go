package failures

import "testing"

func TestSuspectIsAvoidedByOneClientUntilATrialSucceeds(t *testing.T) {
	s := newStory(t)
	s.fail(Threshold-1, "test", "w1")
	s.expectSuspects(nil)
	s.fail(1, "test", "w1")
	s.expectSuspects(waits{"w1": firstPause})
	s.expectBlamed()

	s.client = "bob"
	s.expectSuspects(nil)
	s.client = "ann"

	s.now += firstPause
	s.expectSuspects(waits{"w1": 0})
	if s.RecordStart("ann", "w2", s.now) || !s.RecordStart("ann", "w1", s.now) {
		t.Error("a job should be a trial on the suspect, and only there")
	}
	s.expectSuspects(waits{"w1": trialInterval})
	s.succeed(1, "lint", "w1")
	s.expectSuspects(nil)
}

func TestSuspectAfterFailuresOfSeveralClientsInARow(t *testing.T) {
	s := newStory(t)
	s.fail(Threshold-1, "test", "w1")
	s.client = "bob"
	s.fail(1, "test", "w1")
	s.expectSuspects(waits{"w1": firstPause})
}

func TestSuspectsPauseDoublesOnlyIfJobsSucceedElsewhere(t *testing.T) {
	s := newStory(t)
	s.fail(Threshold, "test", "w1")
	s.fail(1, "test", "w1") // this job started during the pause
	s.expectSuspects(waits{"w1": firstPause - 1000})

	s.now += firstPause
	s.fail(1, "test", "w1")
	s.expectSuspects(waits{"w1": firstPause})

	for _, minutes := range []int64{2, 4, 8, 16, 30, 30} {
		s.succeed(1, "lint", "w2")
		s.now += maxPause
		s.fail(1, "test", "w1")
		s.expectSuspects(waits{"w1": minutes * 60_000})
	}
}

func TestSuspectsPauseEndsIfJobsWouldWaitWithoutReason(t *testing.T) {
	for _, c := range []struct {
		name    string
		queued  int
		started int64 // when a job started on w2, relative to the last failure; 0: none runs
		want    int64
	}{
		{"no job waits", 0, 0, firstPause},
		{"a job waits", 1, 0, 0},
		{"a job runs elsewhere", 1, -1000, firstPause},
		{"a much older job runs elsewhere", 1, -2 * firstPause, 0},
		{"the queue is long", Threshold, 0, firstPause},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStory(t)
			s.fail(Threshold, "test", "w1")
			s.queued = c.queued
			if c.started != 0 {
				s.running = map[string]int64{"w2": s.now + c.started}
			}
			s.EndNeedlessPauses("ann")
			s.expectSuspects(waits{"w1": c.want})
		})
	}
}

func TestSuspectsPauseEndsOnceItsFailuresAreConfirmed(t *testing.T) {
	s := newStory(t)
	s.fail(Threshold, "test", "w1")
	s.succeed(1, "lint", "w2")
	s.expectSuspects(waits{"w1": firstPause - 1000})
	s.succeed(1, "test", "w2")
	s.expectSuspects(waits{"w1": 0})
}

func TestSuspectsAreAcquittedIfJobsFailOnMostWorkers(t *testing.T) {
	s := newStory(t)
	s.fail(Threshold, "test", "w1")
	s.fail(Threshold, "test", "w2")
	s.expectSuspects(waits{"w1": firstPause - Threshold*1000, "w2": firstPause})
	s.fail(Threshold, "test", "w3")
	s.expectSuspects(nil)
}

func TestSuspectsAreAcquittedIfTheFailedWorkSucceedsOnOne(t *testing.T) {
	s := newStory(t)
	s.fail(Threshold, "test", "w1")
	s.fail(Threshold, "test", "w2")
	s.succeed(1, "test", "w1")
	s.expectSuspects(nil)
}
