//go:build linux

package clustersim

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// loseWorkersDuring submits a job, and cuts off all workers while it runs. It returns once the lease
// has ended, which is after the build's exit. The returned fault is that of the job's own worker.
func (s *stage) loseWorkersDuring(spec *pb.JobSpec) (*job, *activeFault) {
	l := s.level.(*clusterLevel)
	j := l.submitSpec(spec)
	own := s.awaitStart(j)
	var cut *activeFault
	for _, k := range l.workers {
		fault := s.disturb("cut off "+k.name, &filter{matches: bothWays([]*host{k.host}, s.hostsExcept(nil, false)), drops: true})
		if k == own {
			cut = fault
		}
	}
	s.awaitJob(j, "lose its lease", (*fsm.Job).Waiting)
	return j, cut
}

// awaitStart returns a job's worker, once the build has started there.
func (s *stage) awaitStart(j *job) *worker {
	l := s.level.(*clusterLevel)
	running := s.awaitJob(j, "start", func(stored *fsm.Job) bool {
		_, hasStarted := l.builds.findBuild(stored.Lease)
		return hasStarted
	})
	return l.workers[slices.IndexFunc(l.workers, func(k *worker) bool { return k.name == running.Worker() })]
}

// awaitJob returns a job's record once it meets a condition.
func (s *stage) awaitJob(j *job, what string, isMet func(*fsm.Job) bool) (stored *fsm.Job) {
	s.await("job-stuck", 2*time.Minute, func() string {
		if leader := s.leader(); leader != nil {
			serverOf(leader.proc).Store().View(func(state *fsm.State) { stored, _ = state.Job(j.id) })
		}
		if stored == nil || !isMet(stored) {
			return "the job does not " + what
		}
		return ""
	})
	return stored
}

func hasFinished(j *fsm.Job) bool { return j.Outcome != nil }

func wholeCluster() settings {
	s := threeNodes()
	s.isCluster = true
	return s
}

// The job is in the backlog when its worker returns with the result, and with a free slot.
func TestScenarioLateResultCountsBeforeTheNextGrant(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		spec := newSpec(3*time.Second, true)
		spec.CacheHint = "app" // the cache map must have it in the end
		j, cut := s.loseWorkersDuring(spec)
		s.sleep(time.Minute)
		cut.end()
		stored := s.awaitJob(j, "finish", hasFinished)
		s.require(len(stored.Attempts) == 1, "the job has %d attempts", len(stored.Attempts))
	})
}

func TestScenarioAtMostOnceJobWaitsForItsResult(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		spec := newSpec(3*time.Second, true)
		spec.AtMostOnce = true
		j, cut := s.loseWorkersDuring(spec)
		cut.end()
		stored := s.awaitJob(j, "finish", hasFinished)
		s.require(stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED, "the job has %v", stored.Outcome)
	})
}

// A new leader must end the wait. The result then comes too late, and is only recorded.
func TestScenarioAtMostOnceJobIsLostAfterAnElection(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		spec := newSpec(3*time.Second, true)
		spec.AtMostOnce = true
		j, cut := s.loseWorkersDuring(spec)
		s.begin("kill", s.leader())
		s.awaitJob(j, "finish", hasFinished)
		cut.end()
		stored := s.awaitJob(j, "get its result", func(stored *fsm.Job) bool { return stored.Last().Late != nil })
		s.require(stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_LOST, "the job has %v", stored.Outcome)
	})
}

// logCollector is a follower of a job.
type logCollector struct{ text strings.Builder }

func (*logCollector) Event(*pb.JobEvent) error { return nil }

func (c *logCollector) Log(part *pb.LogData) error {
	_, err := c.text.Write(part.Data)
	return err
}

// The client has given up on the log by the time that the worker returns with a failure.
func TestScenarioFollowerGetsLogOfLateFailure(t *testing.T) {
	tell(t, wholeCluster(), func(s *stage) {
		spec := newDeployment(3*time.Second, true)
		spec.GetCommand().Argv = append(spec.GetCommand().Argv, failArgument)
		j, cut := s.loseWorkersDuring(spec)
		s.after(10*time.Second, cut.end)
		var got logCollector
		must(s.call("follow the job", func(ctx context.Context) error {
			_, err := s.level.(*clusterLevel).submitter.Follow(ctx, &pb.WatchRequest{Id: uint64(j.id)}, &got)
			return err
		}))
		want := strings.Join(linesOfBuild(uint64(s.awaitJob(j, "finish", hasFinished).Last().Lease)), "")
		s.require(strings.Contains(got.text.String(), want), "the log is %q", got.text.String())
	})
}
