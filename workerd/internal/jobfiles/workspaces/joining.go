package workspaces

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// This file decides whether a running workspace suits another command, and lets that command in.

// JoinCheck is the result of CheckJoining. At most one field is set.
type JoinCheck struct {
	WhyNot  string // why the command needs another workspace; it follows "since"
	Failure string // why it must not run at all
	Warning string // for the user of a command that may join
}

// CheckJoining is called before an attempt joins the workspace that first has opened. Its scan attributes the changes
// so far to the commands that were busy.
func (a *Attempt) CheckJoining(ctx context.Context, first *Attempt, log io.Writer) JoinCheck {
	g := first.edits.Load().editGate
	edits, err := a.listEditsForPrepare(ctx, g, log)
	if err != nil {
		return JoinCheck{WhyNot: fmt.Sprintf("the worker cannot read its upload: %v", err)}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.dir == "" { // the last command has ended, which the caller finds out
		return JoinCheck{}
	}
	check, err := g.checkJoining(a.grant.Spec, edits)
	if err != nil {
		return JoinCheck{WhyNot: fmt.Sprintf("the worker cannot read that: %v", err)}
	}
	return check
}

// listEditsForPrepare returns the user's edits that the workspace lacks, if they could keep the attempt from joining.
// It reads the upload without the gate's lock.
func (a *Attempt) listEditsForPrepare(ctx context.Context, g *editGate, log io.Writer) (edits []tree.File, err error) {
	var sources *dirsync.Record
	g.mu.Lock()
	if g.dir != "" && a.grant.Spec.Prepare != "" && g.hasPlainCommand() {
		sources = g.tracker.CopySources()
	}
	g.mu.Unlock()
	if sources == nil {
		return nil, nil
	}
	err = a.transfers.ReadLayers(ctx, log, func(ctx context.Context, upload *layers.Tree) (isWhole bool, err error) {
		edits, err = sources.ListEdits(ctx, upload)
		return false, err
	})
	return edits, err
}

func (g *editGate) hasPlainCommand() bool {
	return slices.ContainsFunc(g.sessions, func(s *editSession) bool { return s.command.IsPlain && !s.hasEnded })
}

// checkJoining does the work of CheckJoining. The gate's lock is held.
func (g *editGate) checkJoining(spec *pb.JobSpec, edits []tree.File) (JoinCheck, error) {
	if spec.Prepare != "" && !g.tracker.IsPrepared(spec.Prepare) {
		// prepare cannot run now, since the user's latest edits have not arrived yet
		return JoinCheck{WhyNot: "its prepare has not run there"}, nil
	}
	all, err := g.findChanges()
	if err != nil {
		return JoinCheck{}, err
	}
	if all.HasMovedHead {
		return JoinCheck{WhyNot: "HEAD or the stash has moved there"}, nil
	}
	root, err := g.tree.OpenCheckout()
	if err != nil {
		return JoinCheck{}, err
	}
	defer root.Close()
	if g.hasPlainCommand() {
		if spec.Prepare != "" && g.tracker.IsPrepareDue(spec.Prepare, all, edits) {
			return JoinCheck{WhyNot: "its prepare has to run again"}, nil
		}
		if what, err := g.tracker.NameGitDifference(root); what != "" || err != nil {
			return JoinCheck{WhyNot: "git there differs from yours in " + what}, err
		}
	}
	check := JoinCheck{}
	if spec.Workspace.Rules.GetIsHook() {
		check = g.checkForHook(all)
	}
	if check.WhyNot != "" || check.Failure != "" {
		return check, nil
	}
	g.tracker.BeginSharing(root, all)
	if !spec.Workspace.Rules.GetIsHook() {
		check.Warning = g.tracker.DescribeDifference(all, nil)
	}
	return check, nil
}

// checkForHook keeps a hook from passing on files that the commit lacks.
func (g *editGate) checkForHook(all *dirsync.Changes) JoinCheck {
	what, author := g.tracker.FindDifferenceForHook(all)
	switch {
	case what == "":
		return JoinCheck{}
	case author == nil:
		return JoinCheck{WhyNot: "a hook must not see another command's changes to " + what}
	}
	advice := fmt.Sprintf("end job %d", author.Job)
	if !author.IsLive && !author.IsIdle {
		advice += " or wait for its prompt"
	}
	return JoinCheck{Failure: fmt.Sprintf("the command did not start, since the worker differs from your tree in %s, "+
		"and a hook must check your own files: %s, then try again", what, advice)}
}

// JoinWorkspace takes the place of OpenWorkspace and FinishSource for a command that runs in the workspace of another.
// The caller ensures that the last command there has not begun to end, and must call CloseWorkspace, also after
// an error. An error means that the command must not start.
func (a *Attempt) JoinWorkspace(first *Attempt, notice func(line string), report func(*pb.WorkspaceReport), log io.Writer) error {
	g := first.edits.Load().editGate
	g.mu.Lock()
	defer g.mu.Unlock()
	w := g.workspace
	w.request = a.grant.Spec.Workspace
	w.Notice = notice
	w.Report = report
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
	g.hasBeenJoined = true
	a.addSession(g)
	w.Report(&pb.WorkspaceReport{Commands: g.tracker.Commands})
	warning, err := a.edits.Load().prepareGit()
	if warning != "" {
		w.tellUser(log, "%s", warning)
	}
	return err
}
