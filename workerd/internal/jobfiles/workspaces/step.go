package workspaces

import (
	"fmt"
	"io"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/artifacts"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// A CI step of weir run has no workspace, but a Tracker follows its checkout in the same way. Its changes are found
// before its exit is stored, since they decide whether that exit is enough after a restart of the worker.

// step is the state of a CI step whose changes come back.
type step struct {
	uploaded []tree.File
	sent     *artifacts.Changes // nil: nothing goes to the client
	notes    []string           // for the log, once the command's output has ended
}

// requestTracker returns the request with which dirsync follows a directory that is not kept, or nil if it need not.
func (a *Attempt) requestTracker() *pb.Workspace {
	if !a.grant.Spec.GetCiRun().GetReturnsChanges() {
		return nil
	}
	return &pb.Workspace{WriteBack: true}
}

// BeginStep is called after FinishSource. From then on, changes of the checkout are those of a CI step's command,
// unless isCached accepts their names.
func (a *Attempt) BeginStep(t jobtree.Tree, isCached func(name string) bool) error {
	if a == nil || a.workspace != nil || a.tracker == nil {
		return nil
	}
	a.step = &step{uploaded: a.tracker.Files()}
	a.tracker.SkipCaches(isCached)
	if !a.transfers.HasInputs() {
		return nil
	}
	root, err := t.OpenCheckout()
	if err != nil {
		return err
	}
	defer root.Close()
	return a.tracker.AcceptInputs(root, a.transfers.ListInputs())
}

// EndStep finds the changes of a CI step whose command has exited, and decides which go to the client. It returns
// the outcome's fields of those names. The loss may have a secret.
func (a *Attempt) EndStep(t jobtree.Tree, hasSecrets bool) (*pb.StepChanges, *pb.ChangedSources) {
	if a == nil || a.step == nil {
		return nil, nil
	}
	root, err := t.OpenCheckout()
	if err != nil {
		return describeFailedScan(err)
	}
	defer root.Close()
	changes, err := a.tracker.EndStep(root, t.Root)
	if err != nil {
		return describeFailedScan(err)
	}
	facts := stepFacts{StepChanges: changes, hasSecrets: hasSecrets, limits: a.grant.Limits()}
	if hasSecrets {
		isArtifact := func(name string) bool { return t.Selects(a.grant.Spec.GetArtifacts(), name) }
		facts.noteSecretStep(root, isArtifact)
	}
	result := judgeStep(facts)
	a.step.notes = listStepNotes(facts)
	if result.GetAreSent() {
		checkout, _, _ := strings.Cut(t.Dir, "/")
		a.step.sent = &artifacts.Changes{Changes: changes.Changes, Root: t.Root, Checkout: checkout}
	}
	return result, changes.ListChangedSources(a.step.uploaded)
}

func describeFailedScan(err error) (*pb.StepChanges, *pb.ChangedSources) {
	loss := fmt.Sprintf("weir cannot find its changes: %v", err)
	return &pb.StepChanges{Loss: loss}, &pb.ChangedSources{Error: err.Error()}
}

// WriteStepNotes says in the log which changes of a CI step stay on the worker.
func (a *Attempt) WriteStepNotes(log io.Writer) {
	if a == nil || a.step == nil {
		return
	}
	for _, note := range a.step.notes {
		logline.Write(logline.AfterOutput(log), logtext.Artifacts+"%s", note)
	}
}

// SendsStepChanges reports whether EndStep has found changes that are to be stored with the artifacts.
func (a *Attempt) SendsStepChanges() bool { return a != nil && a.step != nil && a.step.sent != nil }
