package workspaces

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// Commands that run in the same workspace share its editGate. The last command to end scans and
// keeps the workspace, as a single command does. The other commands' changes are sent back in the
// same way as a shell's changes at its prompt.

// CheckJoining is called on the first attempt in a workspace before a job with spec joins it. Its
// scan attributes the changes so far to the commands that were busy. It returns why the job must
// not join, or else warnings for the job's user.
func (a *Attempt) CheckJoining(spec *pb.JobSpec) (whyNot string, warnings []string) {
	g := a.edits.Load().editGate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.dir == "" { // the last command has ended, which the caller finds out
		return "", nil
	}
	if spec.Prepare != "" && !g.tracker.IsPrepared(spec.Prepare) {
		// prepare cannot run now, since the user's latest edits have not arrived yet
		return "its prepare has not run there", nil
	}
	all, err := g.findChanges()
	switch {
	case err != nil:
		return fmt.Sprintf("the worker cannot read that: %v", err), nil
	case all.HasMovedHead:
		return "HEAD or the stash has moved there", nil
	}
	if warning := g.tracker.DescribeDifference(all, nil); warning != "" {
		warnings = append(warnings, warning)
	}
	return "", warnings
}

// JoinWorkspace takes the place of OpenWorkspace and FinishSource for a command that runs in the workspace of another.
// The caller ensures that the last command there has not begun to end, and must call CloseWorkspace, also after
// an error. An error means that the command must not start.
func (a *Attempt) JoinWorkspace(first *Attempt, notice func(line string), log io.Writer) error {
	g := first.edits.Load().editGate
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.workspace
	w.request = a.grant.Spec.Workspace
	w.Notice = notice
	w.imageDigest = g.update.ImageDigest
	if now, err := filetimes.Now(g.dir); err == nil { // otherwise the first command's start stands in
		w.startedAt = now
	}
	a.workspace = &w
	a.update = g.update
	a.tracker = g.tracker
	if len(g.sessions) == 0 { // the other commands have just left
		a.manager.workspaceJobs.Store(w.key.ID(), a.Job())
	}
	a.addSession(g)
	warning, err := a.edits.Load().prepareGit()
	if warning != "" {
		w.tellUser(log, "%s", warning)
	}
	return err
}

// describeDoubts returns notes for a command about the changes that it may have made, but that are
// not sent back with its own.
func describeDoubts(t *dirsync.Tracker, all *dirsync.Changes, c *dirsync.Command) (lines []string) {
	waiting, withheld, byGit := t.SelectDoubtful(all, c)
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
	changes.Notes = append(s.selectNewNotes(changes.Notes), describeDoubts(s.tracker, all, s.command)...)
	return changes, nil
}

// withholdFromOthers keeps the changes of a command that has ended from being sent back with other
// commands' changes. It returns the withheld changes.
func (s *editSession) withholdFromOthers() *dirsync.Changes {
	s.mu.Lock()
	defer s.mu.Unlock()
	withheld := s.tracker.WithholdChanges(s.lastScan, s.command)
	withheld.Commits = nil
	return withheld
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
	changes = s.withholdFromOthers()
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
