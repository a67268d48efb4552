package workspaces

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
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
)

// Commands that run in the same workspace share its editGate. The last command to end scans and
// keeps the workspace, as a single command does. The other commands' changes are sent back in the
// same way as a shell's changes at its prompt.

// describeUncertain returns notes for a command about the changes that it may have made, but that are
// not sent back with its own.
func describeUncertain(t *dirsync.Tracker, all *dirsync.Changes, c *dirsync.Command) (lines []string) {
	waiting, withheld, byGit := t.SelectUncertain(all, c)
	if waiting.HasFiles() {
		lines = append(lines, fmt.Sprintf("the changes to %s come back with those of another command, which may have made them",
			describeChanges(waiting)))
	}
	if withheld.HasFiles() {
		lines = append(lines, fmt.Sprintf("warning: the changes to %s do not come back, since a command that was stopped may have made them; "+
			"weir job download has them with that job", describeChanges(withheld)))
	}
	if byGit.HasFiles() {
		lines = append(lines, fmt.Sprintf("warning: the changes to %s do not come back, since HEAD or the stash had moved",
			describeChanges(byGit)))
	}
	return lines
}

// scanBeforeLeaving returns the changes of a command that has ended before others.
func (s *editSession) scanBeforeLeaving() (*dirsync.Changes, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasEnded = true
	s.command.IsIdle = false // count the shell as busy for this scan: it may have got its last lines all at once
	all, err := s.findChanges()
	s.command.IsIdle = true
	if err != nil {
		return nil, err
	}
	s.lastScan = all
	if s.hasPrompts {
		s.warnOfUncheckedLines(all)
	}
	changes := s.tracker.SelectOwn(all, s.command)
	changes.Commits = nil // the last command stores them
	changes.Notes = append(s.selectNewNotes(changes.Notes), describeUncertain(s.tracker, all, s.command)...)
	return changes, nil
}

// withholdFromOthers keeps the changes of a command that has ended from being sent back with other
// commands' changes. It returns the withheld changes. isComplete is as for dirsync.Tracker.WithholdChanges.
func (s *editSession) withholdFromOthers(isComplete bool) *dirsync.Changes {
	s.mu.Lock()
	defer s.mu.Unlock()
	withheld := s.tracker.WithholdChanges(s.lastScan, s.command, isComplete)
	withheld.Commits = nil
	return withheld
}

// findLostChanges returns the changes that a command which has ended may have made, and that stay on
// the worker because of another command.
func (a *Attempt) findLostChanges() *dirsync.Changes {
	s := a.edits.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	return a.tracker.SelectLost(s.lastScan, s.command)
}

// checkSuccess returns a *jobfault.Failure if a command has exited with 0, but another command has spoilt its result.
// lost is the result of findLostChanges.
func (a *Attempt) checkSuccess(lost *dirsync.Changes) error {
	s := a.edits.Load()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.lostGitTo != 0:
		return jobfault.Failed("the command exited with 0, but the shell of job %d has taken its own index or refs back meanwhile, "+
			"so the hook may have checked other files than yours: end job %[1]d or leave it at its prompt, then try again", s.lostGitTo)
	case s.command.IsPlain && lost.HasFiles():
		return jobfault.Failed("the command exited with 0, but the changes to %s do not come back, since another command in the workspace "+
			"was stopped or has used git, and may have made them: run this command again", describeChanges(lost))
	}
	return nil
}

// hasBeenJoined reports whether the attempt's workspace has had several commands.
func (a *Attempt) hasBeenJoined() bool {
	s := a.edits.Load()
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasBeenJoined
}

func (s *editSession) hasNews(changes *dirsync.Changes) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tracker.HasUndeclinedChanges(changes)
}

// returnChanges lets the client fetch the changes of a command that has ended before others, and waits for that.
func (a *Attempt) returnChanges(ctx context.Context, changes *dirsync.Changes, end WorkspaceEnd) error {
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
	s.withholdFromOthers(true)
	return jobfault.Failed("the changes to %s did not come back: %v%s", describeChanges(changes), err, a.withholdChanges(changes, end))
}

var errNotFetched = errors.New("its client has not fetched them")

// lastCommandTimeout is how long the workspace's last command, once it has ended, waits for
// another command's client to start fetching its changes.
const lastCommandTimeout = 5 * time.Second

func (s *editSession) awaitFetch(ctx context.Context, lastHasEnded <-chan struct{}) error {
	timeUp := time.After(console.AwayLimit)
	var timedOut <-chan time.Time
	for {
		select {
		case err := <-s.fetched:
			return err
		case <-lastHasEnded:
			lastHasEnded = nil
			timedOut = time.After(lastCommandTimeout)
		case <-timedOut:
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
	s.releaseGit()
	s.hasKilledCommand = s.hasKilledCommand || end.WasKilled
	s.tracker.RemoveCommand(s.command)
	s.sessions = slices.DeleteFunc(s.sessions, func(other *editSession) bool { return other == s })
	a.mu.Lock()
	defer a.mu.Unlock()
	a.leftCache = a.workspace.key.ID()
	if len(s.sessions) > 0 { // if no session is left, another command is about to join
		a.manager.workspaceJobs.CompareAndSwap(a.leftCache, s.job, s.sessions[0].job)
	}
}

// WorkspaceOwner returns who owns the files of a workspace that the attempt has joined; nil: the worker's user.
func (a *Attempt) WorkspaceOwner() *bundle.Owner { return a.edits.Load().owner }
