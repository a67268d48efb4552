//go:build linux

package clustersim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// What docs/operate/backup.md promises after a running cluster is taken back to a snapshot.

func (l *clusterLevel) saveSnapshot(ctx context.Context) ([]byte, error) {
	stream, err := l.admin.Backups().Save(ctx, &pb.SaveSnapshotRequest{})
	if err != nil {
		return nil, err
	}
	return io.ReadAll(backup.Receive(stream))
}

func (l *clusterLevel) restoreSnapshot(ctx context.Context, file []byte) error {
	stream, err := l.admin.Backups().Restore(ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(&pb.RestoreSnapshotRequest{Data: file}); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	_, err = stream.CloseAndRecv()
	return err
}

// prepareRestore saves a snapshot at some time during the storms. It returns the last act of the history.
func (s *stage) prepareRestore(d *dice) (restore func()) {
	l := s.level.(*clusterLevel)
	access, revoke := s.grantCapability()
	var file []byte
	delay := d.upTo(s.beats(100))
	go func() {
		for time.Sleep(delay); ; time.Sleep(time.Second) {
			if saved, err := l.saveSnapshot(context.Background()); err == nil {
				s.say("a snapshot is saved")
				s.after(0, func() { file = saved })
				return
			}
		}
	}()
	return func() {
		s.require(s.runUntil(delay+settleLimit, func() bool { return file != nil }), "no snapshot was saved")
		revoke()
		s.restoreAndVerify(file, d)
		s.requireRefusal(access)
	}
}

func (s *stage) restoreAndVerify(file []byte, d *dice) {
	l := s.level.(*clusterLevel)
	_, saved, err := backup.Load(bytes.NewReader(file))
	must(err)
	newer := s.submitUnwatched(newHangingSpec(false))
	s.awaitStart(newer)
	l.builds.isRestoring.Store(true)
	before := s.copyState()
	mayGetOldSubmits := s.couldDelayTraffic(time.Now(), time.Now())
	running, err := before.Job(newer.id)
	must(err)

	victim := pick(d, s.machines...)
	s.after(d.upTo(12*(s.latency+s.diskLatency)), func() { s.after(d.upTo(s.beats(6)), s.begin("kill", victim).end) })
	s.await("restore-fails", settleLimit, func() string {
		if err := s.call("restore the snapshot", func(ctx context.Context) error { return l.restoreSnapshot(ctx, file) }); err != nil {
			// Without an answer, the operator looks before trying again.
			if _, gone := s.copyState().Job(newer.id); gone == nil {
				return err.Error()
			}
		}
		return ""
	})
	s.count("restores")
	s.await("build-survives-restore", settleLimit, func() string {
		if b, _ := l.builds.findBuild(running.Lease); !b.hasEnded {
			return "a build that the snapshot lacks still runs"
		}
		return ""
	})
	restored := s.awaitAllJobs()
	s.awaitAllReady()
	for j := range restored.AllJobs() {
		hasSameKey := func(old *fsm.Job) bool { return old.RequestKey == j.RequestKey }
		switch _, err := saved.Job(j.ID); {
		case err == nil:
		case mayGetOldSubmits && slices.ContainsFunc(slices.Collect(before.AllJobs()), hasSameKey):
			s.count("late-submits") // a delayed try has arrived, and the snapshot lacks its request key
		default:
			s.report("extra-job", "job %v of %s is not in the snapshot", j.ID, j.RequestKey)
		}
	}
	for j := range saved.AllJobs() {
		s.verifyRestoredJob(j, before, restored)
	}
	s.requireNewJobAbove(newer.id)
}

// verifyRestoredJob checks what has become of a job of the snapshot. before is the state that the restore has replaced.
func (s *stage) verifyRestoredJob(saved *fsm.Job, before, restored *fsm.State) {
	l := s.level.(*clusterLevel)
	now, err := restored.Job(saved.ID)
	if err != nil {
		s.abort("job-lost", "job %v of the snapshot: %v", saved.ID, err)
	}
	hasLostFiles := slices.ContainsFunc(saved.Needs(), func(id string) bool {
		_, isKept := before.Bundle(id)
		return !isKept
	})
	switch {
	case saved.Outcome != nil:
		s.verifyKeptJob(saved, now)
	case saved.Pool == witnessPool, saved.Cancel != nil:
	case saved.AtMostOnce:
		if now.Outcome.Kind != pb.OutcomeKind_OUTCOME_LOST {
			s.report("deployment-survives-restore", "job %v has %v", now.ID, now.Outcome)
		}
	case saved.AwaitsArtifacts() && len(now.Attempts) == len(saved.Attempts):
		// The snapshot knows the command's exit. A failure counts without its artifacts, and a deployment is not repeated.
		b, _ := l.builds.findBuild(now.Last().Lease)
		isFinal := b.exit == pb.OutcomeKind_OUTCOME_FAILED || saved.Concurrency != "" || len(saved.Attempts) >= attemptLimit
		if !isFinal || now.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED {
			s.report("not-run-again", "job %v has %v without its artifacts, and its build %v", now.ID, now.Outcome, b.exit)
		}
	case hasLostFiles, len(saved.Attempts) >= attemptLimit:
	default:
		last := now.Last()
		if b, _ := l.builds.findBuild(last.Lease); len(now.Attempts) <= len(saved.Attempts) || b.exit != l.exitOf(now.Outcome) {
			s.report("not-run-again", "job %v has %v, and its last build %v", now.ID, now.Outcome, b.exit)
		}
		// The lost part of the history had an attempt with the same number, and another log.
		s.runBeside(func() { l.verifyLog(now) })
		s.verifyKeptJob(now, now)
	}
}

// verifyKeptJob checks that a finished job still has its result and its artifact.
func (s *stage) verifyKeptJob(was, now *fsm.Job) {
	if now.Outcome.GetKind() != was.Outcome.Kind || len(now.Attempts) != len(was.Attempts) {
		s.report("ended-twice", "job %v had %v, and now has %v", was.ID, was.Outcome, now.Outcome)
	}
	if was.Artifacts() != nil {
		s.runBeside(func() { s.level.(*clusterLevel).verifyArtifact(was.ID, uint64(was.Last().Lease)) })
	}
}

func (s *stage) copyState() *fsm.State { return serverOf(s.requireCommit().proc).Store().Copy(nil) }

// awaitAllJobs returns the state once all its jobs have finished. The limit holds for each job from the end of those before it,
// since builds with one key take turns.
func (s *stage) awaitAllJobs() *fsm.State {
	const limit = 10 * time.Minute
	var awaited fsm.JobID
	var since time.Time
	for {
		s.sleep(s.beats(2.5))
		state := s.copyState()
		jobs := slices.Collect(state.AllJobs())
		i := slices.IndexFunc(jobs, func(j *fsm.Job) bool { return j.Outcome == nil })
		switch {
		case i < 0:
			return state
		case jobs[i].ID != awaited:
			awaited, since = jobs[i].ID, time.Now()
		case time.Since(since) > limit:
			s.abort("job-hangs", "after %v: job %v is %v; %s", limit, awaited, jobs[i].State, s.describeNodes())
		}
	}
}

// submitUnwatched submits a job that the cluster may lose, and waits for its id.
func (s *stage) submitUnwatched(spec *pb.JobSpec) *job {
	j := &job{}
	s.mustCall("submit a job", func(ctx context.Context) error {
		key := &pb.RequestKey{Id: fmt.Sprint("unwatched-", time.Now().UnixNano()), CreatedMs: time.Now().UnixMilli()}
		reply, err := s.level.(*clusterLevel).submitter.Submit(ctx, &pb.SubmitRequest{Pool: poolName, Spec: spec, Key: key})
		j.id = fsm.JobID(reply.GetJob())
		return err
	})
	return j
}

// requireNewJobAbove checks that a new job succeeds, and that nobody could take it for a lost one.
func (s *stage) requireNewJobAbove(lost fsm.JobID) {
	j := s.submitUnwatched(newSpec(10*time.Millisecond, false))
	if j.id <= lost {
		s.report("id-reused", "a new job has the id %v, which is not above %v", j.id, lost)
	}
	s.requireSuccess(j)
}
