package workspaces

import (
	"fmt"
	"os"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
)

// stepFacts decide what becomes of the changes of a CI step.
type stepFacts struct {
	*dirsync.StepChanges
	limits     bundle.Limits
	hasSecrets bool

	// These are only for a step with a secret.
	withheld      []string // its changes, except the written files that --artifact selects
	withheldModes []string // the tracked files with another executable bit, which a download leaves as it is
}

// noteSecretStep adds the facts about a step with a secret.
func (f *stepFacts) noteSecretStep(root *os.Root, isArtifact func(name string) bool) {
	for _, e := range f.Written {
		if !isArtifact(e.Name) {
			f.withheld = append(f.withheld, e.Name)
		}
	}
	f.withheld = append(f.withheld, f.Deleted...)
	f.withheldModes = f.ListChangedModes(root)
}

// judgeStep returns pb.Outcome.StepChanges. The client fails a step with a loss, and one with a secret if a tracked
// file among pb.Outcome.ChangedSources has not arrived as an artifact.
func judgeStep(f stepFacts) *pb.StepChanges {
	lostCommits := describeLostCommits(f.StepChanges)
	result := &pb.StepChanges{Loss: lostCommits}
	switch {
	case !f.HasAny() && lostCommits == "":
		return nil
	case !f.HasAny(), f.OtherHead != "":
	case f.HasMissedHistory:
		result.Loss = "git has lacked history or a filter, so its changes may be damaged, and do not come back"
	case f.hasSecrets && lostCommits == "":
		result.Loss = describeSecretLoss(f)
	case f.hasSecrets:
	case f.limits.Check(f.MeasureStored()) != nil:
		result.Loss = "its changes are over the pool's --max-upload or --max-upload-files: list in .gitignore what need not come back"
	default:
		result.AreSent = true
	}
	return result
}

// describeLostCommits returns pb.StepChanges.Loss for a step whose commits or tags would be lost, or "".
func describeLostCommits(c *dirsync.StepChanges) string {
	const advice = "commits and tags do not come back: make them on the runner"
	switch {
	case c.OtherHead != "":
		return fmt.Sprintf("it has left %q at another commit, so none of its changes come back; %s", c.OtherHead, advice)
	case c.LostRef != "":
		return fmt.Sprintf("it has set %q, and %s", c.LostRef, advice)
	case c.NewRepository != "":
		return fmt.Sprintf("it has committed in %q, and %s, or let git ignore that directory", c.NewRepository, advice)
	}
	return ""
}

// describeSecretLoss returns pb.StepChanges.Loss for the changes that pb.ChangedSources cannot express, or "".
func describeSecretLoss(f stepFacts) string {
	const why = "a step with a secret brings back only its artifacts"
	if staged := f.ListStaged(); len(staged) > 0 {
		return fmt.Sprintf("it has staged %s, and %s: stage them on the runner", owndir.List(staged), why)
	}
	if len(f.withheldModes) > 0 {
		return fmt.Sprintf("it has changed the mode of %s, and %s: run chmod on the runner", owndir.List(f.withheldModes), why)
	}
	return ""
}

// listStepNotes returns what the log says about the changes that stay on the worker without being a loss.
func listStepNotes(f stepFacts) (notes []string) {
	if len(f.withheld) > 0 {
		notes = append(notes, "a step with a secret brings back only its artifacts, so not "+owndir.List(f.withheld))
	}
	if len(f.ClonedSubmodules) > 0 {
		notes = append(notes, "the runner has not checked out these submodules, so their files do not come back: "+owndir.List(f.ClonedSubmodules))
	}
	return notes
}
