package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/cli/internal/attach/turns"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// This file chooses the workspace of a command. The command waits for its turn, uploads the tree, and joins a
// running command if there is one. If it cannot, a hook moves aside to the tree's spare workspace, and so does a
// plain command whose own flags are the reason. Any other command gets a new workspace, which replaces the main one.
// A step of a CI job that cannot join fails.
//
// Some reasons are known only to the worker. It then cancels the job before anything has run, and the client
// chooses again.

// errNotJoined means that a job was cancelled because it could not join another. Its command has not run.
var errNotJoined = errors.New("the command could not join another")

// Steps are the parts of RunInWorkspace that its caller provides. Each may be called more than once.
type Steps struct {
	Upload func() error // uploads the tree, and adds it to the request
	Begin  func() error // gives the request the main workspace, and fills in the job's fields for a workspace
	// HasLostUpload reports whether a job, or its submit, has failed for an upload that Upload can replace. job may be nil.
	HasLostUpload func(job *pb.Job, err error) bool
}

// OpenTurn enters a job among the commands of its workspace. The caller must close the result after the write-back.
func (j *Job) OpenTurn(ctx context.Context, e *cmdenv.Env) *turns.Turn {
	spec := j.Request.Spec
	place := fmt.Sprintln(j.LocalTop, j.Request.Pool, spec.GetSandbox().GetImage(), spec.GetSandbox().GetUser(), spec.GetPlatform())
	dir, prefix := nameLocalFiles(e, place)
	return turns.Open(ctx, dir, prefix, turns.FindNeeds(spec), func(line string) { e.PrintStatus("%s", line) })
}

// search is what a command has learnt so far while it chooses its workspace.
type search struct {
	job   *Job
	turn  *turns.Turn
	steps Steps

	hasUploaded   bool
	isSpare       bool
	hasToldWhyNot bool
	refusals      map[uint64]*refusal // by the first job of a workspace: why the command cannot join there
	hasEnded      map[uint64]bool     // likewise: the worker has said that all commands there have ended
	isAwaited     map[uint64]bool     // by job: the command has waited for that job's end
}

// RunInWorkspace is Run for a job with a workspace.
func RunInWorkspace(ctx context.Context, e *cmdenv.Env, cl *client.Client, j *Job, turn *turns.Turn, steps Steps) (*pb.Job, error) {
	s := &search{job: j, turn: turn, steps: steps, refusals: map[uint64]*refusal{}, hasEnded: map[uint64]bool{}, isAwaited: map[uint64]bool{}}
	for {
		job, err := s.tryOnce(ctx, e, cl)
		if err != nil && !j.HasStarted.Load() && steps.HasLostUpload(job, err) {
			s.hasUploaded = false
		} else if err != errNotJoined {
			return job, err
		}
		if j.ReleaseMark != nil {
			j.ReleaseMark(true)
		}
		j.ReleaseMark = nil
		j.Request.Key = client.NewRequestKey(e.Now())
	}
}

// tryOnce submits one job.
func (s *search) tryOnce(ctx context.Context, e *cmdenv.Env, cl *client.Client) (*pb.Job, error) {
	forwarder, err := s.job.Console.listenForForwards()
	if err != nil {
		return nil, err
	}
	defer forwarder.stopForwarding()
	var shared *sharing
	for shared == nil {
		if shared, err = s.chooseWorkspace(ctx, e, cl); err != nil {
			return nil, err
		}
	}
	defer shared.withdrawOffer()
	return s.job.submitAndAttach(ctx, e, cl, forwarder, shared)
}

// chooseWorkspace completes the request. It returns nil if it has to be called again.
func (s *search) chooseWorkspace(ctx context.Context, e *cmdenv.Env, cl *client.Client) (*sharing, error) {
	j := s.job
	if err := s.uploadInTurn(ctx); err != nil {
		return nil, err
	}
	if err := s.beginCommand(ctx); err != nil {
		return nil, err
	}
	request := j.Request.Spec.Workspace

	// Cancel earlier jobs of the workspace whose client was killed. Each client holds a lock on a local file, its
	// job's mark, so an unlocked mark shows such a job.
	marks := findJobMarks(e, request)
	marks.endAbandonedJobs(ctx, e, cl)

	found := s.findOffers(ctx, cl, marks)
	if found.refusal != nil && j.IsStep {
		return nil, fmt.Errorf("this step has not started: it cannot share the workspace with job %d, an earlier step that still runs, "+
			"since %s; wait for that step first", found.refusal.job, found.refusal.why)
	}
	if found.refusal != nil && !s.hasToldWhyNot {
		s.hasToldWhyNot = true
		e.PrintStatus("%s", jobkind.DescribeNotSharing(found.refusal.job, found.refusal.why))
	}
	movesAside := found.refusal != nil && s.mayMoveAside(found.refusal)
	if movesAside || len(found.ending) > 0 || s.turn.IsOutdated(ctx) {
		found.journal.Close()
		return nil, s.prepareAnotherChoice(ctx, movesAside, found.ending)
	}

	if j.State != nil && (j.HasRules || j.IsStep || found.joinJob.GetSpec().GetWorkspace().GetRules() != nil) {
		request.Rules = &pb.SharingRules{Previous: j.State.PreviousCommand(), IsHook: j.IsHook, IsSpare: s.isSpare, IsStep: j.IsStep}
	}
	if err := j.findWorkerOfSteps(ctx, cl); err != nil {
		found.journal.Close()
		return nil, err
	}
	if found.journal != nil {
		request.Shares = found.join.job
		request.FollowsEdits = true
		request.IsLive = j.IsLive
	}
	j.Request.Key.CreatedMs = e.Now().UnixMilli() // the key may have expired during a long wait
	return &sharing{search: s, env: e, marks: marks, join: found.join, joinJob: found.joinJob, journal: found.journal}, nil
}

// uploadInTurn returns once the command has the turn, and an upload with all that others have written back.
func (s *search) uploadInTurn(ctx context.Context) error {
	if s.hasUploaded && !s.turn.IsOutdated(ctx) {
		return nil
	}
	if err := s.turn.Await(ctx); err != nil {
		return err
	}
	s.hasUploaded = true
	return s.steps.Upload()
}

// beginCommand gives the request its workspace and its number.
func (s *search) beginCommand(ctx context.Context) error {
	j := s.job
	if err := s.steps.Begin(); err != nil || j.State == nil || j.IsStep {
		return err
	}
	err := s.turn.ForgetLostBuilds(ctx, func() error { return cmp.Or(j.State.NoteMissedCommand(ctx), s.steps.Begin()) })
	if err == nil && s.isSpare && j.State != nil {
		j.HasNewWorkspace.Store(true)
		err = j.State.MoveAside(ctx, j.Request.Spec.Workspace)
	}
	if err != nil {
		return fmt.Errorf("record the command in .git/weir-workspace: %w", err)
	}
	return nil
}

// mayMoveAside reports whether a command that cannot join gets the spare workspace. --fresh and --pull are meant for the main one.
func (s *search) mayMoveAside(r *refusal) bool {
	j := s.job
	return !s.isSpare && j.State != nil && !j.renewsWorkspace() && (j.IsHook || (r.isOwn && !j.IsLive))
}

func (j *Job) renewsWorkspace() bool { return j.Request.Spec.Workspace.Fresh || j.Request.Spec.Pull }

// prepareAnotherChoice takes back the command's number. It then moves aside, or waits for the jobs that are ending.
func (s *search) prepareAnotherChoice(ctx context.Context, movesAside bool, ending []uint64) error {
	if j := s.job; j.State != nil {
		_ = j.State.UndoCommand(ctx, j.Request.Spec.Workspace) // at worst, the workspace seems to have missed a command
	}
	if movesAside {
		s.isSpare = true
		s.turn.MoveAside()
	}
	for _, job := range ending {
		s.isAwaited[job] = true
		if err := s.turn.AwaitEnd(ctx, job); err != nil {
			return err
		}
	}
	return nil
}
