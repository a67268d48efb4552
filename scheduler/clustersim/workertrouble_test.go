//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// workerTrouble is a stage in which only one worker has faults. The leader must stay, and waitCheck sees to it
// that the other worker gets the jobs in time.
type workerTrouble struct {
	*stage
	level  *clusterLevel
	dice   *dice
	victim *worker
	ttl    time.Duration
	jobs   []*job // that the stage has submitted
}

// chooseWorkerTrouble returns what happens to the worker.
func chooseWorkerTrouble(d *dice) func(*workerTrouble) {
	type t = *workerTrouble
	return pick(d, t.loseFullWorker, t.loseFullWorker, t.cutOffFromGit, t.lockOutOfGit, t.lockOutBesideUnreadyWorkers,
		t.delayArtifacts, t.delayArtifacts, t.mixFaults, t.holdUpLaterStep)
}

func (s *stage) runWorkerTrouble(play func(*workerTrouble), d *dice) {
	l := s.level.(*clusterLevel)
	t := &workerTrouble{stage: s, level: l, dice: d, victim: pick(d, l.workers...), ttl: leaseTTLs[s.profile.Name]}
	t.awaitQuiet()
	s.say("only %s has faults now", t.victim.name)
	s.count("worker-troubles")
	elections, wasIdle := len(s.leaders), s.isIdle
	s.isIdle = wasIdle || d.chance(0.5)
	play(t)
	s.endFaults()
	t.awaitJobs(settleLimit)
	s.isIdle = wasIdle
	t.awaitQuiet()
	if len(s.leaders) > elections {
		s.report("needless-election", "although only %s had faults", t.victim.name)
	}
}

// awaitQuiet waits until the leader is stable, and hears all workers.
func (t *workerTrouble) awaitQuiet() {
	check := t.level.waits
	t.await("worker-stays-away", settleLimit, func() string {
		if check.stableSince.IsZero() || len(check.heardSince) < len(t.level.workers) {
			return "the leader is not stable, or does not hear all workers"
		}
		return ""
	})
	t.sleep(t.beats(0.1))
}

func (t *workerTrouble) beginOnVictim(kind string) *activeFault {
	return t.beginWorkerFault(findFaultKind(kind), t.victim, t.dice.fork())
}

func (t *workerTrouble) submit(spec *pb.JobSpec, upload *source) *job {
	j := t.level.submitWithSource(spec, upload)
	t.jobs = append(t.jobs, j)
	return j
}

// awaitJobs lets the cluster run until the stage's jobs have ended, or the limit has passed.
func (t *workerTrouble) awaitJobs(limit time.Duration) {
	t.runUntil(limit, func() bool { return !slices.ContainsFunc(t.jobs, (*job).isOpen) })
}

// awaitVisit waits until a job's visit to the victim meets a condition. It returns false if the job ends first.
func (t *workerTrouble) awaitVisit(j *job, isMet func(visit) bool) (hasMet bool) {
	t.await("job-stuck", 5*time.Minute, func() string {
		hasMet = len(t.level.visits.listVisits(t.victim, func(v visit) bool { return v.task.Job == fmt.Sprint(j.id) && isMet(v) })) > 0
		if !hasMet && j.isOpen() {
			return fmt.Sprintf("job %v does not get on at %s", j.id, t.victim.name)
		}
		return ""
	})
	return hasMet
}

// steerToVictim pauses the other workers and the load, so that the stage's next jobs go to the victim.
func (t *workerTrouble) steerToVictim() (release func()) {
	wasIdle := t.isIdle
	t.isIdle = true
	unpause := t.pauseWorkers(t.listOthers()...)
	return func() {
		unpause()
		t.isIdle = wasIdle
	}
}

// listOthers returns the workers besides the victim.
func (t *workerTrouble) listOthers() []*worker {
	return slices.DeleteFunc(slices.Clone(t.level.workers), func(k *worker) bool { return k == t.victim })
}

func (t *workerTrouble) pauseWorkers(workers ...*worker) (unpause func()) {
	request := &pb.PauseWorkersRequest{Pool: poolName}
	for _, k := range workers {
		request.Names = append(request.Names, k.name)
	}
	send := func(ctx context.Context) error {
		_, err := t.level.admin.Admin().PauseWorkers(ctx, request)
		return err
	}
	t.mustCall(fmt.Sprint("pause ", request.Names), send)
	return func() {
		request.Resume = true
		t.mustCall(fmt.Sprint("unpause ", request.Names), send)
	}
}

// loseFullWorker silences the victim while it has more than a third of the pool's jobs.
func (t *workerTrouble) loseFullWorker() {
	release := t.steerToVictim()
	for i := range workerSlots {
		t.awaitBuilder(t.submit(newHangingSpec(i == 0 && t.dice.chance(0.3)), nil))
	}
	release()
	t.beginOnVictim(pick(t.dice, "worker-kill", "worker-power", "worker-freeze", "worker-isolate"))
	t.count("lost-workers")
	t.awaitJobs(5 * t.ttl)
}

// cutOffFromGit lets jobs wait for the git server on the victim. One of them has a concurrency key.
func (t *workerTrouble) cutOffFromGit() {
	release := t.steerToVictim()
	t.beginOnVictim("worker-no-git")
	for _, hasKey := range []bool{true, false} {
		spec := newSpec(t.beats(1), hasKey)
		spec.AtMostOnce = t.dice.chance(0.5)
		t.submit(spec, nil)
	}
	t.sleep(t.beats(2))
	release()
	t.awaitJobs(2*moveDelay + 2*t.ttl)
}

func (t *workerTrouble) lockOutOfGit() {
	t.beginOnVictim("worker-no-access")
	for range 3 {
		spec := newSpec(t.beats(1), t.dice.chance(0.5))
		spec.AtMostOnce = t.dice.chance(0.5)
		t.submit(spec, nil)
	}
	t.awaitJobs(2 * t.ttl)
}

// lockOutBesideUnreadyWorkers lets a job lack access while the other workers are not ready. It must keep its attempts
// for them.
func (t *workerTrouble) lockOutBesideUnreadyWorkers() {
	j, makeReady := t.lackAccessBesideUnreadyWorkers()
	defer makeReady()
	t.sleep(t.dice.between(5*firstBackoff, 20*firstBackoff))
	if stored, err := t.copyState().Job(j.id); err == nil && len(stored.Attempts) > 1 {
		t.report("attempts-in-vain", "job %v has gone back to %s, although an untried worker is only unready", j.id, t.victim.name)
	}
}

// lackAccessBesideUnreadyWorkers returns a job that has lacked access on the victim.
func (t *workerTrouble) lackAccessBesideUnreadyWorkers() (_ *job, makeReady func()) {
	setUnready := func(isUnready bool) {
		for _, k := range t.listOthers() {
			k.unready.Store(isUnready)
			k.daemon.StatusChanged()
		}
	}
	t.isIdle = true
	setUnready(true)
	t.beginOnVictim("worker-no-access")
	t.sleep(t.beats(2))
	j := t.submit(newSpec(t.beats(1), false), nil)
	t.awaitVisit(j, func(v visit) bool { return v.hasLackedAccess })
	return j, func() { setUnready(false) }
}

// delayArtifacts ends an attempt whose upload hangs, while no other worker is free. If the job then waits for the
// artifacts, an eviction, the worker's death or the end of the fault ends that wait.
func (t *workerTrouble) delayArtifacts() {
	t.isIdle = true // so that the other worker stays free
	t.awaitJobsWithFiles()
	release := t.steerToVictim()
	t.beginOnVictim("worker-no-upload")
	j := t.submitWithArtifact(t.beats(0.5), t.dice.chance(0.25))
	if !t.awaitExit(j) {
		release()
		return
	}
	isDeployment := j.request.Spec.Concurrency != nil
	if t.dice.chance(0.35) && !isDeployment {
		defer t.pauseWorkers(t.victim)() // or it would get the job again at once
		t.evictFromVictim()
		t.sleep(t.beats(4))
		release()
	} else {
		t.interruptUpload(j)
		release()
		switch pick(t.dice, "evict", "evict", "evict by name", "kill", "wait") {
		case "evict":
			t.evictFromVictim()
		case "evict by name":
			t.evictFromVictim(j)
		case "kill":
			t.beginOnVictim("worker-power")
		}
	}
	t.awaitJobs(t.ttl + 3*t.level.waits.slack())
}

// awaitJobsWithFiles waits until no job is left that may store files. While uploads hang, such jobs keep their slots.
func (t *workerTrouble) awaitJobsWithFiles() {
	t.await("job-stuck", 15*time.Minute, func() string {
		if slices.ContainsFunc(t.level.jobs, func(j *job) bool { return j.source != nil && j.isOpen() }) {
			return "an earlier job with files has not ended"
		}
		return ""
	})
}

func (t *workerTrouble) submitWithArtifact(takes time.Duration, hasKey bool) *job {
	spec, upload := newSpec(takes, hasKey), t.level.commitChange(t.dice)
	spec.Artifacts = []string{artifactPrefix + "*"}
	expectFiles(spec, slices.Sorted(slices.Values(upload.names)))
	return t.submit(spec, upload)
}

// awaitExit waits until a job's command has exited on the victim, and its upload has begun.
func (t *workerTrouble) awaitExit(j *job) bool {
	if t.awaitBuilder(j) == nil {
		return false
	}
	t.sleep(t.beats(2))
	return true
}

// interruptUpload restarts the victim, or lets its lease expire, and waits until it delivers the artifacts late.
func (t *workerTrouble) interruptUpload(j *job) {
	if t.dice.chance(0.7) {
		t.beginOnVictim("worker-kill").end()
	} else {
		cut := t.beginOnVictim("worker-isolate")
		t.runUntil(2*t.ttl, func() bool { return t.hasLostLease(j) })
		cut.end()
	}
	t.awaitVisit(j, func(v visit) bool { return v.isDeliveredLate })
}

// evictFromVictim evicts the named jobs, or all.
func (t *workerTrouble) evictFromVictim(named ...*job) {
	kind := faultKind{traits: silencesWorkers | sparesNodes, begin: func(f *activeFault) func() {
		f.title = fmt.Sprintf("evict from %s, naming %d jobs", t.victim.name, len(named))
		t.victim.requestEviction(named...)
		return nil
	}}
	t.beginFault(kind, t.machines[0], nil)
}

// mixFaults lets the victim's faults overlap at random, under load.
func (t *workerTrouble) mixFaults() {
	t.isIdle = false
	kinds := slices.DeleteFunc(slices.Clone(faultKinds), func(k faultKind) bool { return k.traits&hitsOneWorker == 0 })
	for range 6 {
		fault := t.beginWorkerFault(pick(t.dice, kinds...), t.victim, t.dice.fork())
		t.after(t.dice.between(t.beats(1), 3*t.ttl), fault.end)
		t.sleep(t.dice.upTo(2 * t.ttl / 3))
	}
}
