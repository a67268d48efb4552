package jobfiles

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

// The commands that share a workspace share its editGate. The last one to end scans and keeps the workspace, as a single
// command does. The changes of the others come back as those of a shell at its prompt do.

// CheckJoining is called on the first attempt in a workspace before another joins it. It gives the changes so far to the
// commands that were busy. It says why the other must not join, or else what its user should know.
func (a *Attempt) CheckJoining(spec *pb.JobSpec) (whyNot string, warnings []string) {
	g := a.edits.Load().editGate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.dir == "" { // the last command has ended, which the caller finds out
		return "", nil
	}
	if spec.Prepare != "" && !g.update.IsPrepared(spec.Prepare) { // it would run before the user's latest edits have arrived
		return "its prepare has not run there", nil
	}
	all, err := g.findChanges()
	switch {
	case err != nil:
		return fmt.Sprintf("the worker cannot read that: %v", err), nil
	case all.HasMovedHead:
		return "HEAD or the stash has moved there", nil
	}
	if warning := g.update.DescribeDifference(all, nil); warning != "" {
		warnings = append(warnings, warning)
	}
	if all.HasStaged {
		warnings = append(warnings, "warning: git's index in the workspace has what another command has staged, and yours has not; git reset there, or git add here, ends that")
	}
	return "", warnings
}

// JoinWorkspace takes the place of OpenWorkspace and FinishSource for a command that runs in the workspace of another.
// The caller ensures that the last command there has not begun to end, and must call CloseWorkspace.
func (a *Attempt) JoinWorkspace(first *Attempt, notice func(line string)) {
	g := first.edits.Load().editGate
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.workspace
	w.request, w.Notice = a.grant.Spec.Workspace, notice
	a.workspace, a.update = &w, g.update
	if len(g.sessions) == 0 { // the others have just left
		a.manager.workspaceJobs.Store(w.key.ID(), a.Job())
	}
	a.addSession(g)
}

// describeDoubts tells a command of the changes that may be its own, and do not come back with them.
func describeDoubts(u *workspace.Update, all *workspace.Changes, c *workspace.Command) (lines []string) {
	waiting, withheld, byGit := u.SelectDoubtful(all, c)
	if waiting.HasFiles() {
		lines = append(lines, fmt.Sprintf("the changes to %s come back with those of another command, which may have made them", describeChanges(waiting)))
	}
	if withheld.HasFiles() {
		lines = append(lines, fmt.Sprintf("warning: the changes to %s do not come back, since a command that was stopped may have made them; "+
			"weir job download has them with that job", describeChanges(withheld)))
	}
	if byGit.HasFiles() {
		lines = append(lines, fmt.Sprintf("warning: the changes to %s do not come back, since HEAD or the stash had moved", describeChanges(byGit)))
	}
	return lines
}

// scanBeforeLeaving returns the changes of a command that has ended before others.
func (s *editSession) scanBeforeLeaving() (*workspace.Changes, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasEnded = true
	s.command.IsIdle = false // a shell may have got its last lines at once
	all, err := s.findChanges()
	s.command.IsIdle = true
	if err != nil {
		return nil, err
	}
	s.lastScan = all
	if s.hasPrompts {
		s.warnOfUncheckedLines(all)
	}
	changes := s.update.SelectOwn(all, s.command)
	changes.Commits = nil // the last command stores them
	changes.Notes = append(s.selectNewNotes(changes.Notes), describeDoubts(s.update, all, s.command)...)
	return changes, nil
}

// withholdFromOthers keeps the changes of a command that has ended from coming back with those of others, and returns them.
func (s *editSession) withholdFromOthers() *workspace.Changes {
	s.mu.Lock()
	defer s.mu.Unlock()
	withheld := s.update.WithholdChanges(s.lastScan, s.command)
	withheld.Commits = nil
	return withheld
}

func (s *editSession) hasNews(changes *workspace.Changes) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.update.HasNews(changes)
}

// returnChanges lets the client fetch the changes of a command that has ended before others, and waits for that.
func (a *Attempt) returnChanges(ctx context.Context, changes *workspace.Changes, end WorkspaceEnd) error {
	s := a.edits.Load()
	if !s.hasNews(changes) {
		return nil
	}
	a.mu.Lock()
	toClient := a.editStream
	a.mu.Unlock()
	err := errNotFetched
	if toClient != nil && layers.SendReceipt(toClient, &pb.EditReceipt{Prompt: &pb.Prompt{HasChanges: true}}) == nil {
		err = s.awaitFetch(ctx, end.LastHasEnded)
	}
	if err == nil {
		return nil
	}
	changes = s.withholdFromOthers()
	return newFailure("the changes to %s did not come back: %v%s", describeChanges(changes), err, a.withholdChanges(changes, end))
}

var errNotFetched = errors.New("its client has not fetched them")

// lastCommandPatience is how long the end of a workspace's last command waits for another's client that says nothing.
const lastCommandPatience = 5 * time.Second

func (s *editSession) awaitFetch(ctx context.Context, lastHasEnded <-chan struct{}) error {
	timeUp := time.After(console.AwayLimit)
	var patienceOver <-chan time.Time
	for {
		select {
		case err := <-s.fetched:
			return err
		case <-lastHasEnded:
			lastHasEnded, patienceOver = nil, time.After(lastCommandPatience)
		case <-patienceOver:
			if !s.isFetching() {
				return errNotFetched
			}
		case <-timeUp:
			return errNotFetched
		case <-ctx.Done():
			return errNotFetched
		}
	}
}

func (s *editSession) isFetching() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isLastFetch
}

// leaveWorkspace takes the place of CloseWorkspace for a command that has ended before others.
func (a *Attempt) leaveWorkspace(end WorkspaceEnd) {
	s := a.edits.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasLeft = true
	s.hasKilledCommand = s.hasKilledCommand || end.WasKilled
	s.update.RemoveCommand(s.command)
	s.sessions = slices.DeleteFunc(s.sessions, func(other *editSession) bool { return other == s })
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leftCache = a.workspace.key.ID()
	if len(s.sessions) > 0 { // otherwise one is about to join
		a.manager.workspaceJobs.CompareAndSwap(a.leftCache, s.job, s.sessions[0].job)
	}
}

// WorkspaceOwner returns who owns the files of a workspace that the attempt has joined; nil: the worker's user.
func (a *Attempt) WorkspaceOwner() *bundle.Owner { return a.edits.Load().owner }
