package fsm_test

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

func (s *bundleState) raiseLevel(level uint32) {
	s.t.Helper()
	s.mustApply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}}})
}

// restoreUndoably restores a snapshot, and then goes on as a node that has restarted.
func (s *bundleState) restoreUndoably(saved []byte) {
	s.t.Helper()
	commands := restoreCommands(saved, 1)
	commands[len(commands)-1].GetRestoreSnapshot().Undoable = true
	for _, c := range commands {
		s.mustApply(c)
	}
	s.State = restore(s.t, snapshot(s.t, s.State))
}

func TestUploadsOfFinishedJobsGiveWay(t *testing.T) {
	s := newBundleState(t, nil)
	s.raiseLevel(fsm.SpentUploadLevel)
	s.budget = 100
	source, _ := s.Bundle(s.storeBundle(pb.BundleKind_BUNDLE_SOURCE, 0, "tree", 60))
	build := s.startJob("ci")
	wantNoRoom := func() {
		t.Helper()
		s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, build.Lease, "a", 50), fsm.Full, "--files-budget")
	}
	for range 2 {
		s.mustApply(s.beginCommand(pb.BundleKind_BUNDLE_SOURCE, 0, "tree", 60))
		wantNoRoom() // the upload is kept, because its job is about to be submitted
		user := s.startJob("ci", func(c *pb.SubmitJob) { c.Upload = source.Digest })
		wantNoRoom()
		s.finishJob(user, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	}
	s.wantBundles(s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, build.Lease, "a", 50))
}

func TestDonorsGiveWayUnlessAJobNeedsThem(t *testing.T) {
	for limit, s := range map[string]*bundleState{
		"--files-budget":          newBundleState(t, nil),
		"--max-stored-per-client": newBundleState(t, &pb.PoolConfig{MaxStoredPerClientBytes: 100}),
	} {
		s.raiseLevel(fsm.DonorLevel)
		s.budget = 100
		begin := s.beginCommand(pb.BundleKind_BUNDLE_SOURCE, 0, "chunks", 60)
		begin.GetBeginBundle().Bundle.Manifest.IndexPieces = 0
		donor, _ := s.Bundle(s.mustApply(begin).ID)
		s.mustApply(&pb.Command{Op: &pb.Command_CommitBundle{CommitBundle: &pb.CommitBundle{Id: donor.Id}}})
		wantNoRoom := func(bytes int64) {
			t.Helper()
			s.wantRefusal(s.beginCommand(pb.BundleKind_BUNDLE_SOURCE, 0, "tree", bytes), fsm.Full, limit)
			s.wantBundles(donor.Id)
		}
		wantNoRoom(50) // as older nodes decide
		s.raiseLevel(fsm.SpareDonorLevel)
		user := s.startJob("ci", func(c *pb.SubmitJob) { c.Upload = donor.Digest })
		s.mustApply(begin)
		wantNoRoom(50)
		s.finishJob(user, pb.OutcomeKind_OUTCOME_SUCCEEDED)
		wantNoRoom(101)
		s.wantBundles(s.storeBundle(pb.BundleKind_BUNDLE_SOURCE, 0, "tree", 50))
	}
}

func TestDeleteArtifactsFreesRoomAndIsAudited(t *testing.T) {
	s := newBundleState(t, nil)
	job := s.startJob("ci")
	s.storeBundle(pb.BundleKind_BUNDLE_ARTIFACTS, job.Lease, "a", 10)
	s.wantRefusal(fsmtest.DeleteArtifacts(job.Job), fsm.Refused, "has not finished")
	s.finishJob(job, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	user := s.startJob("ci", withInput(job.Job))
	s.wantRefusal(fsmtest.DeleteArtifacts(job.Job), fsm.Refused, fmt.Sprint("weir job cancel ", user.Job))
	s.finishJob(user, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	s.wantRefusal(fsmtest.DeleteArtifacts(user.Job), fsm.NotFound, "has no artifacts")
	for _, isRepeat := range []bool{false, true} {
		c := fsmtest.DeleteArtifacts(job.Job)
		c.Actor = &pb.Actor{Capability: "somebody"}
		if r := s.mustApply(c); r.Repeat != isRepeat {
			t.Errorf("repeat: %v, want %v", r.Repeat, isRepeat)
		}
	}
	s.State = restore(t, snapshot(t, s.State))
	s.wantRefusal(fsmtest.Submit("ci", "p", "", withInput(job.Job)), fsm.Expired, "were deleted")
	if use := s.StorageOf("p", "ci"); use.Bytes != 0 {
		t.Errorf("the client still stores %+v", use)
	}
	if audit := slices.Collect(s.Changes(0)); len(audit) != 1 || audit[0].Action != "job.delete-artifacts" || audit[0].Target != job.Job.String() {
		t.Errorf("the audit has %v", audit)
	}
}

func TestUndoNeedsOnlyTheBundlesOfReplacedStates(t *testing.T) {
	s := newBundleState(t, nil)
	s.raiseLevel(fsm.UndoBundlesLevel)
	empty := snapshot(t, s.State)
	first := s.storeBundle(pb.BundleKind_BUNDLE_SOURCE, 0, "first", 1)
	s.restoreUndoably(empty)
	second := s.storeBundle(pb.BundleKind_BUNDLE_SOURCE, 0, "second", 1)
	wantNeeded := func(when string, needsFirst, needsSecond bool) {
		t.Helper()
		if s.UndoNeedsBundle(first) != needsFirst || s.UndoNeedsBundle(second) != needsSecond {
			t.Errorf("%s, an undo needs the first: %v, the second: %v", when, s.UndoNeedsBundle(first), s.UndoNeedsBundle(second))
		}
	}
	wantNeeded("after a restore", true, false)
	s.passTime(dayMs / 2)
	s.restoreUndoably(empty)
	wantNeeded("after another", true, true)
	s.passTime(dayMs / 2)
	wantNeeded("a day after the first", false, true)
	s.passTime(dayMs / 2)
	wantNeeded("a day after the second", false, false)
}

func TestUndoOfAnOlderRestoreNeedsAllBundles(t *testing.T) {
	s := newBundleState(t, nil)
	empty := snapshot(t, s.State)
	id := s.storeBundle(pb.BundleKind_BUNDLE_SOURCE, 0, "tree", 1)
	s.restoreUndoably(empty)
	s.raiseLevel(fsm.UndoBundlesLevel)
	s.restoreUndoably(empty)
	if !s.UndoNeedsBundle(id) {
		t.Error("the bundle that the first restore displaced is given up")
	}
}

func TestMissingArtifactsHaveOneReason(t *testing.T) {
	for _, c := range []struct {
		patterns      []string
		message, want string
	}{
		{nil, "exit code 1", "artifacts: it was submitted without --artifact"},
		{[]string{"out"}, "the worker was restarted", "artifacts: the worker was restarted; see weir logs"},
	} {
		s := newBundleState(t, nil)
		spec, err := proto.Marshal(&pb.JobSpec{Artifacts: c.patterns})
		if err != nil {
			t.Fatal(err)
		}
		job := s.startJob("ci", func(submit *pb.SubmitJob) { submit.Spec = spec })
		finish := fsmtest.Finish(job.Lease, s.holder, pb.OutcomeKind_OUTCOME_FAILED)
		finish.GetFinishAttempt().Outcome.Message = c.message
		s.mustApply(finish)
		s.wantRefusal(fsmtest.DeleteArtifacts(job.Job), fsm.NotFound, c.want)
	}
}
