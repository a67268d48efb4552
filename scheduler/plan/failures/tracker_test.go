package failures

import (
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
)

// story tells a tracker about attempts on the workers w1 to w4. It implements Pool.
type story struct {
	*Tracker
	t       *testing.T
	now     int64
	lastJob fsm.JobID

	client  string           // the client of the next attempts
	spec    *pb.JobSpec      // their spec
	queued  int              // the length of the client's queue
	running map[string]int64 // by worker: when the client's running job started
}

func newStory(t *testing.T) *story {
	s := &story{t: t, now: 1_000_000, client: "ann"}
	s.Tracker = NewTracker(s)
	return s
}

func (s *story) ActiveWorkers() iter.Seq[string] {
	return slices.Values([]string{"w1", "w2", "w3", "w4"})
}
func (s *story) QueueLength(string) int { return s.queued }

func (s *story) WorkersRunning(_ string, since int64) iter.Seq[string] {
	recent := maps.Clone(s.running)
	maps.DeleteFunc(recent, func(_ string, started int64) bool { return started < since })
	return maps.Keys(recent)
}

// runJob returns an attempt of a new job that takes a second.
func (s *story) runJob(name, worker string) Attempt {
	s.lastJob++
	s.now += 1000
	job := &fsm.Job{Submission: &fsm.Submission{Client: s.client}}
	job.About = &pb.JobAbout{Name: name}
	key := work.Identify(job, nil)
	return Attempt{Job: s.lastJob, Work: key, Spec: s.spec, Worker: worker, Started: s.now - 1000, Ended: s.now}
}

func (s *story) fail(times int, name, worker string) {
	for range times {
		a := s.runJob(name, worker)
		wasBlamed := s.BlameOf(worker) != nil
		hasBegun := s.RecordFailure(a)
		if hasBegun != (!wasBlamed && s.BlameOf(worker) != nil) {
			s.t.Errorf("job %d: RecordFailure wrongly returns %v", a.Job, hasBegun)
		}
		s.JudgeFailure(a, s.BlameOf(worker) == nil)
	}
}

func (s *story) succeed(times int, name, worker string) {
	for range times {
		a := s.runJob(name, worker)
		wasBlamed := s.BlameOf(worker) != nil
		hasEnded := s.RecordSuccess(a)
		if hasEnded != (wasBlamed && s.BlameOf(worker) == nil) {
			s.t.Errorf("job %d: RecordSuccess wrongly returns %v", a.Job, hasEnded)
		}
		s.ConfirmFailures(a, s.now)
	}
}

// breakWorker tells the shortest story that gets a worker blamed.
func (s *story) breakWorker(worker string) {
	s.t.Helper()
	s.fail(Threshold, "test", worker)
	s.succeed(Threshold, "test", "w4")
	s.fail(1, "test", worker)
	s.expectBlamed(worker)
}

// waits says for each suspect how much longer it is avoided.
type waits map[string]int64

func (s *story) expectSuspects(want waits) {
	s.t.Helper()
	got := waits{}
	for worker, until := range s.Suspects(s.client) {
		got[worker] = max(until-s.now, 0)
	}
	if !maps.Equal(got, want) {
		s.t.Fatalf("the suspects of %s are %v, want %v", s.client, got, want)
	}
}

func (s *story) expectBlamed(want ...string) {
	s.t.Helper()
	if got := slices.Sorted(s.BlamedWorkers()); !slices.Equal(got, want) {
		s.t.Fatalf("the workers %v are blamed, want %v", got, want)
	}
}

func TestForgetClearsOneWorker(t *testing.T) {
	s := newStory(t)
	s.breakWorker("w1")
	s.fail(Threshold, "lint", "w2")
	if !s.Forget("w1") || s.Forget("w1") {
		t.Error("Forget should report failures the first time, and only then")
	}
	s.expectBlamed()
	s.expectSuspects(waits{"w2": firstPause})
	if w1, w2 := s.FailuresInARow("w1"), s.FailuresInARow("w2"); w1 != 0 || w2 != Threshold {
		t.Errorf("w1 has %d failures in a row and w2 has %d, want 0 and %d", w1, w2, Threshold)
	}
}

func TestCacheIsFailingFromTheSecondFailureToTheNextSuccess(t *testing.T) {
	c := Caches{}
	for i, want := range []bool{false, true, false} {
		if got := c.RecordFailure("app", "w1"); got != want {
			t.Errorf("failure %d makes the cache failing: %v, want %v", i+1, got, want)
		}
	}
	c.RecordFailure("app", "w2")
	c.RecordSuccess("app", "w2")
	c.RecordFailure("app", "w2")
	if got := c.FailingWorkers("app"); !slices.Equal(got, []string{"w1"}) {
		t.Errorf("the cache is failing on %v, want only w1", got)
	}
	c.RecordSuccess("app", "w1")
	c.Forget("w2")
	if len(c) != 0 {
		t.Errorf("the failures of %d hints are left", len(c))
	}
}
