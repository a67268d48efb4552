package attach

import (
	"context"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/cli/internal/worktree/liveedit"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// sharing follows one job in its workspace, and tells the tree's other commands how far it is.
type sharing struct {
	*search
	env   *cmdenv.Env
	marks jobMarks

	join    liveMark // the job to join; zero if the command opens a workspace
	joinJob *pb.Job  // that job, as it was before the submit

	// mu guards the fields below, because after an interrupt, the console may call its callbacks late.
	mu         sync.Mutex
	journal    *liveedit.Journal   // of the workspace; may be nil
	isGranted  bool                // the worker has agreed to share
	report     *pb.WorkspaceReport // the worker's latest; may be nil
	unmark     func()              // nil until the workspace is offered
	hasStarted bool
	isOver     bool
}

// noteSubmitted reports whether the job may go on. Otherwise it has cancelled the job, which cannot join the other.
func (s *sharing) noteSubmitted(ctx context.Context, e *cmdenv.Env, cl *client.Client, reply *pb.SubmitReply) bool {
	s.turn.NoteJob(reply.Job, false)
	// A command that shares a workspace normally starts at once. A new job without a lease has been queued instead.
	if s.join.job == 0 || reply.Lease != 0 || reply.Repeat {
		return true
	}
	spec := s.job.Request.Spec
	isNewLabel := func(label *pb.Label) bool {
		return !slices.ContainsFunc(s.joinJob.Spec.Labels, func(other *pb.Label) bool { return proto.Equal(label, other) })
	}
	running, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: s.join.job})
	switch {
	case err == nil && spec.Workspace.Rules != nil && !isRunning(running):
	case spec.Workspace.Rules != nil && slices.ContainsFunc(spec.Labels, isNewLabel):
		s.refusals[s.join.first] = &refusal{job: s.join.job, why: "its labels ask for another worker", isOwn: true}
	default:
		e.PrintStatus("the command waits for a slot, since the worker of job %d is paused, lacks a label, "+
			"or runs too many commands of this tree", s.join.job)
		return true
	}
	_, err = cl.Jobs().Cancel(ctx, &pb.CancelRequest{Id: reply.Job, Reason: "it cannot share the workspace; its client submits it again"})
	return err != nil
}

// hookInto makes local pass on what happens to the job. s may be nil.
func (s *sharing) hookInto(ctx context.Context, local *client.Console, id uint64) {
	if s == nil {
		return
	}
	own := *local
	local.Stdout = s.turn.WatchOutput(own.Stdout)
	local.Stderr = s.turn.WatchOutput(own.Stderr)
	local.Event = func(event *pb.JobEvent) {
		s.turn.NoteJob(id, jobview.IsWaiting(event.Job))
		own.Event(event)
	}
	local.Notice = func(line string) {
		if s.readNotice(line) {
			own.Notice(line)
		}
	}
	local.Workspace = func(report *pb.WorkspaceReport) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.report = report
	}
	local.Starting = func(checkout string) {
		s.noteStart(ctx, id)
		own.Starting(checkout)
	}
}

// readNotice checks whether a notice from the worker says that the workspace is shared or not, and
// updates s. It reports whether the notice should be shown to the user.
func (s *sharing) readNotice(line string) (isWanted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isEmpty := strings.Contains(line, jobkind.EmptyWorkspaceNotice)
	if isEmpty {
		s.job.HasNewWorkspace.Store(true)
	}
	switch {
	case s.join.job != 0 && line == jobkind.DescribeSharing(s.join.job):
		s.isGranted = true
		return false
	case strings.HasPrefix(line, jobkind.NotSharedNotice):
		isNew := !s.hasToldWhyNot // the worker repeats this notice in each attempt
		s.isGranted = false
		s.hasToldWhyNot = true
		return isNew
	}
	namesOtherJob := isEmpty || strings.HasPrefix(line, jobkind.SecondWorkspaceNotice)
	return !s.hasToldWhyNot || !namesOtherJob
}

// mayBuildAside reports whether the main workspace misses the command if that writes an ignored file.
func (s *sharing) mayBuildAside() bool {
	rules := s.job.Request.Spec.Workspace.Rules
	return rules.GetIsSpare() && !rules.GetIsHook()
}

// offerWorkspace shows later commands that the job has the workspace. The caller holds s.mu.
func (s *sharing) offerWorkspace(ctx context.Context, id uint64) liveMark {
	mark := liveMark{first: id, job: id}
	if s.isGranted {
		mark.first = s.join.first
	}
	if s.unmark == nil && !s.isOver {
		s.unmark = s.marks.markLive(ctx, mark)
	}
	return mark
}

// openJournal returns the journal of the command's workspace, or nil.
func (s *sharing) openJournal(ctx context.Context, id uint64) *liveedit.Journal {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offerWorkspace(ctx, id) // first, or another command could remove the journal as unused
	if !s.isGranted && s.marks.dir != "" {
		s.journal.Close() // of the job that the command has asked to join, if any
		s.journal = liveedit.CreateJournal(s.marks.journalFile(id))
	}
	return s.journal
}

// noteStart is called just before the command starts. It offers the workspace to later commands, and passes the turn
// on. Further calls do nothing.
func (s *sharing) noteStart(ctx context.Context, id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasStarted || s.isOver {
		return
	}
	s.hasStarted = true
	j := s.job
	ctx = context.WithoutCancel(ctx)
	mark := s.offerWorkspace(ctx, id)
	if j.State != nil {
		start := upload.CommandStart{First: mark.first, IsHook: j.IsHook && !j.renewsWorkspace(), Report: s.report}
		if err := j.State.StartCommand(ctx, j.Request.Spec.Workspace, start); err != nil {
			s.env.PrintStatus("warning: the next command may find older outputs, since weir cannot remember this one (%v): pass --fresh then", err)
		}
	}
	s.turn.NoteStart(s.mayBuildAside())
}

// isRefused reports whether the worker has cancelled a job because it cannot join the other, and remembers why. s and job may be nil.
func (s *sharing) isRefused(job *pb.Job) bool {
	if s == nil || job == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.job
	if s.report.GetRefusal() == pb.WorkspaceReport_REFUSAL_UNSPECIFIED || job.CancelRequested || j.HasStarted.Load() {
		return false
	}
	if s.report.Refusal == pb.WorkspaceReport_REFUSAL_NOT_RUNNING && findWorker(job) == findWorker(s.joinJob) {
		s.hasEnded[s.join.first] = true
		return true
	}
	isOwn := s.report.Refusal == pb.WorkspaceReport_REFUSAL_SETTINGS
	s.refusals[s.join.first] = &refusal{job: s.join.job, why: ui.Clean(s.report.Why), isOwn: isOwn}
	return true
}

// findWorker returns the worker of a job's last attempt, or "".
func findWorker(job *pb.Job) string {
	if len(job.Attempts) == 0 {
		return ""
	}
	return job.Attempts[len(job.Attempts)-1].Worker
}

// noteEnd is called once the client has stopped following the job.
func (s *sharing) noteEnd(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isOver = true
	s.turn.NoteEnd()
	isMissed := s.hasStarted && s.mayBuildAside() && !s.report.GetHasNoOutputs()
	if !isMissed || s.job.State.NoteMissedCommand(context.WithoutCancel(ctx)) == nil {
		s.turn.NoteSettled()
	}
}

// withdrawOffer keeps later commands from joining this one.
func (s *sharing) withdrawOffer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isOver = true
	s.journal.Close()
	if s.unmark != nil {
		s.unmark()
	}
}
