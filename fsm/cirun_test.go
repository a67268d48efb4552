package fsm_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// finishCIStep returns the outcome that a state stores for a successful step.
func finishCIStep(t *testing.T, level uint32, changed *pb.ChangedSources) *pb.Outcome {
	s := newVisitState(t, level, pb.Switch_SWITCH_ON)
	attempt := s.startJob("w2", func(*pb.SubmitJob) {})
	c := fsmtest.Finish(attempt.Lease, fsmtest.Holder("linux", attempt.Worker), pb.OutcomeKind_OUTCOME_SUCCEEDED)
	c.GetFinishAttempt().Facts = &pb.FinishFacts{}
	c.GetFinishAttempt().Outcome.ChangedSources = changed
	c.GetFinishAttempt().Outcome.UnchangedCaches = []string{"build"}
	s.apply(c)
	restored := fsm.New()
	testenv.Must(t, restored.Restore(bytes.NewReader(snapshot(t, s.State))))
	job, _ := restored.Job(attempt.Job)
	return job.Last().Outcome
}

func TestFactsOfCIRunAreStoredFromTheirLevel(t *testing.T) {
	for level, want := range map[uint32]int{fsm.CIRunLevel - 1: 0, fsm.CIRunLevel: 1} {
		o := finishCIStep(t, level, &pb.ChangedSources{Files: []*pb.ChangedSource{{Name: []byte("schema.gen")}}})
		if len(o.ChangedSources.GetFiles()) != want || len(o.UnchangedCaches) != want {
			t.Errorf("level %d stores %v", level, o)
		}
	}
}

func TestChangedSourcesBeyondTheLimitsStillCount(t *testing.T) {
	short := &pb.ChangedSource{Name: []byte("a")}
	long := &pb.ChangedSource{Name: make([]byte, layers.MaxChangedNameBytes)}
	for file, want := range map[*pb.ChangedSource]int{short: layers.MaxChangedSources, long: 1} {
		stored := finishCIStep(t, fsm.CIRunLevel, &pb.ChangedSources{Files: slices.Repeat([]*pb.ChangedSource{file}, 300), Unlisted: 5}).ChangedSources
		if len(stored.Files) != want || int(stored.Unlisted) != 305-want {
			t.Errorf("names of %d bytes: %d are listed, and %d counted", len(file.Name), len(stored.Files), stored.Unlisted)
		}
	}
}

func TestChangesOfStepAreStoredFromTheirLevel(t *testing.T) {
	s := newBundleState(t, nil)
	for _, level := range []uint32{fsm.StepChangesLevel - 1, fsm.StepChangesLevel} {
		s.mustApply(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}}})
		attempt := s.startJob("ci")
		begin := s.beginCommand(pb.BundleKind_BUNDLE_ARTIFACTS, attempt.Lease, "a", 10)
		begin.GetBeginBundle().Bundle.Manifest.Changes = &pb.ManifestPart{Pieces: 1, Files: 1}
		id := s.mustApply(begin).ID
		s.mustApply(fsmtest.CommitBundle(id, s.holder))
		finish := fsmtest.Finish(attempt.Lease, s.holder, pb.OutcomeKind_OUTCOME_SUCCEEDED)
		finish.GetFinishAttempt().Outcome.StepChanges = &pb.StepChanges{AreSent: true}
		s.mustApply(finish)

		restored := fsm.New()
		testenv.Must(t, restored.Restore(bytes.NewReader(snapshot(t, s.State))))
		b, _ := restored.Bundle(id)
		job, _ := restored.Job(attempt.Job)
		if want := level == fsm.StepChangesLevel; (b.Manifest.Changes != nil) != want || job.Outcome.StepChanges.GetAreSent() != want {
			t.Errorf("at level %d, the manifest is %v, and the outcome %v", level, b.Manifest, job.Outcome)
		}
	}
}
