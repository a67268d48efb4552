//go:build linux

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

// recoveryIDGap is how much higher the ids of new jobs are after a recovery.
const recoveryIDGap = 1_000_000

// loseMajorityAndRecover destroys all nodes but one, follows docs/operate/recover.md, and checks what that promises.
func (s *stage) loseMajorityAndRecover(d *dice) {
	l := s.level.(*clusterLevel)
	survivor := pick(d, s.machines...)
	before := s.copyState()
	s.awaitArtifactsOn(survivor, before)
	s.awaitWorkers()
	running := s.submitUnwatched(newSpec(s.beats(20), false))
	s.awaitStart(running)
	lease := s.awaitJob(running, "start", func(j *fsm.Job) bool { return j.Last() != nil }).Last().Lease
	l.awaitEqualStates()
	lost := s.machinesExcept(survivor)
	survivor.kill()
	if d.chance(0.5) && s.awaitService(lost) { // the survivor misses a job
		s.awaitStart(s.submitUnwatched(newHangingSpec(false)))
	}
	build, _ := l.builds.findBuild(lease)
	hasEndedEarly := build.hasEnded // its result may then be lost with the others

	s.say("all nodes but %s are lost", survivor.name)
	for _, m := range lost {
		m.losePower()
		m.wipe()
		must(os.RemoveAll(m.dir))
	}
	s.mustCall("recover "+survivor.name, func(ctx context.Context) error { return l.recoverNode(ctx, survivor) })
	s.count("recoveries")
	clear(s.leaders) // the lost nodes may have had later terms
	survivor.start()
	s.requireCommit()
	s.awaitAllReady()

	recovered := s.awaitAllJobs()
	for was := range before.AllJobs() {
		now, err := recovered.Job(was.ID)
		if err != nil {
			s.abort("job-lost", "job %v, which the survivor had: %v", was.ID, err)
		}
		s.verifyKeptJob(was, now)
	}
	stored := s.awaitJob(running, "finish", hasFinished)
	if stored.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || (len(stored.Attempts) > 1 && !hasEndedEarly) {
		s.report("build-repeated", "job %v, which ran during the recovery, has %v after %d attempts", running.id, stored.Outcome, len(stored.Attempts))
	}
	s.requireNewJobAbove(running.id + recoveryIDGap - 1)
	s.await("build-survives-recovery", settleLimit, l.builds.findRunningBuild)
}

// awaitArtifactsOn waits until a node has copied the artifacts that it lacked.
func (s *stage) awaitArtifactsOn(m *machine, state *fsm.State) {
	s.await("not-refilled", settleLimit, func() string {
		for b := range state.Bundles("") {
			for number := range b.Manifest.Pieces {
				if b.Kind == pb.BundleKind_BUNDLE_ARTIFACTS && !m.hasPiece(b.Bundle, number) {
					return fmt.Sprintf("%s lacks piece %d of %v", m.name, number, b)
				}
			}
		}
		return ""
	})
}

// recoverNode does what weir server recover does on the only survivor.
func (l *clusterLevel) recoverNode(ctx context.Context, m *machine) error {
	config := l.configureNode(m, m.dir)
	tool := l.w.net.boot(m.host)
	defer tool.die()
	l.endpoints.Store("weir/"+config.Version, tool)
	survivor, err := scheduler.OpenSurvivor(ctx, config, newLogger(l.w.record, tool, func(string, []any) {}))
	if err != nil {
		return err
	}
	return errors.Join(survivor.Recover(ctx, nil), survivor.Close())
}
