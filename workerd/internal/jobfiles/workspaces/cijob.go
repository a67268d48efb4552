package workspaces

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/caches"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// The steps of a CI job have a workspace of their own. A later step runs in it as the earlier ones have left it, or
// fails before it starts: in a new workspace it could test nothing, and pass.

// failForLostWorkspace returns the failure of a later step whose workspace is gone. why follows "since".
func (a *Attempt) failForLostWorkspace(why string) error {
	return jobfault.Failed("the command did not start: %s lacks the files of the earlier steps, since %s; run the CI job again",
		a.grant.Proof.GetWorker(), why)
}

// FindStepPath returns the checkout's path at which the earlier steps of the job's CI job have run, or "".
func (a *Attempt) FindStepPath() string {
	if a == nil || !jobkind.IsLaterStep(a.grant.Spec) {
		return ""
	}
	key := a.findKey()
	_, record := a.manager.store.FindIdle(func(c *dirstore.Copy) bool { return c.Key == key })
	return record.Project
}

// checkExpectedStep renews all sources if the caches may have outputs that another command has built at this step.
func (a *Attempt) checkExpectedStep() {
	u := a.update
	switch {
	case len(u.ExpectedSteps) == 0:
	case u.ExpectedSteps[0] == caches.HashStep(a.grant.Spec):
		u.ExpectedSteps = u.ExpectedSteps[1:]
	default:
		u.ExpectedSteps = nil
		u.RenewAll("the caches were last built with another command at this step; give each entry of a matrix its own --cache-key")
	}
}

// beginStepCaches prepares for the caches of a CI job's workspace to go back after the step.
func (a *Attempt) beginStepCaches(c *caches.Caches, place caches.Place) error {
	u := a.update
	if u.IsCold() {
		u.ExpectedSteps = c.ListExpectedSteps()
	}
	mayGoBack := c.BeginStep(caches.StepPlace{IsNew: u.IsCold(), MountDir: a.workspace.mountDir, ExpectedSteps: u.ExpectedSteps})
	if !mayGoBack || u.IsCold() { // a new workspace has listed its sources already
		return nil
	}
	root, err := place.Tree.OpenCheckout()
	if err != nil {
		return err
	}
	defer root.Close()
	u.AddSources(place.Sources)
	c.LeaveStepDirs()
	return place.Sources.KeepTimes(root)
}

// HasDatedSources reports whether the job runs in a kept workspace, whose update has given the sources their times.
func (a *Attempt) HasDatedSources() bool { return a != nil && a.workspace != nil && !a.update.IsCold() }

// IsJoined reports whether other commands have run beside the job's, in its workspace.
func (a *Attempt) IsJoined() bool { return a != nil && a.hasBeenJoined() }

// deliverChangesOfStep is deliverChanges for a step with a write-back. It returns a *jobfault.Failure if the command has
// succeeded, but git on the runner would miss a commit, or a change of a tracked file.
func (a *Attempt) deliverChangesOfStep(ctx context.Context, changes *dirsync.Changes, end WorkspaceEnd, log io.Writer) error {
	var loss string
	if !end.OthersStillRun { // otherwise the changes travel on the stream of edits, and the last step looks at git
		changes, loss = a.judgeLastStep(changes, end, log)
	}
	if describeRefusal(changes, end) != "" && changes.HasFiles() {
		loss = cmp.Or(loss, fmt.Sprintf("its changes to %s do not come back", describeChanges(changes)))
	}
	if err := a.deliverChanges(ctx, changes, end, log); err != nil {
		return err
	}
	if a.HasChanges() && !a.workspace.isWithheld {
		a.tracker.MarkReturning(changes)
	}
	if loss == "" || end.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return nil
	}
	return jobfault.Failed("the command itself has succeeded, but %s. With --no-write-back, only later steps of weir exec get its changes", loss)
}

// judgeLastStep returns the changes that may leave the worker once no command runs in the workspace, and what is lost
// besides them, as for pb.StepChanges.Loss.
func (a *Attempt) judgeLastStep(all *dirsync.Changes, end WorkspaceEnd, log io.Writer) (public *dirsync.Changes, loss string) {
	step := a.tracker.EndedStep
	public, secret := a.tracker.SplitSecret(all)
	if !a.tracker.IsShared() { // A new branch at the same commit, or a stash, is no reason to withhold them.
		public.HasMovedHead = step.OtherHead != ""
	}
	loss = describeLostCommits(step)
	if step.IndexErr != nil {
		loss = cmp.Or(loss, fmt.Sprintf("weir cannot find what it has staged: %v", step.IndexErr))
	}
	facts := stepFacts{StepChanges: step.WithChanges(secret)}
	if facts.HasAny() {
		loss = cmp.Or(loss, a.findSecretLoss(&facts, end.Tree))
	}
	for _, note := range listStepNotes(facts) {
		a.workspace.tellUser(log, "%s", note)
	}
	return public, loss
}

// findSecretLoss completes the facts about the files that a step with a secret has changed, and says what the runner misses.
func (a *Attempt) findSecretLoss(facts *stepFacts, t jobtree.Tree) string {
	root, err := t.OpenCheckout()
	if err != nil {
		return fmt.Sprintf("weir cannot find its changes: %v", err)
	}
	defer root.Close()
	facts.noteSecretStep(root, func(name string) bool { return a.tracker.HasSecrets && t.Selects(a.grant.Spec.GetArtifacts(), name) })
	if !a.tracker.HasSecrets { // this step's other modes do come back
		facts.withheldModes = nil
	}
	if tracked := facts.SelectTracked(root, facts.withheld); len(tracked) > 0 {
		return fmt.Sprintf("it has changed the tracked %s, and what a step with a secret has changed comes back only with that step's --artifact",
			owndir.List(tracked))
	}
	return describeSecretLoss(*facts)
}
