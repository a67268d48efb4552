package api

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// checkMayAttach refuses a job with streams that its submitter could not attach to.
func checkMayAttach(id auth.Identity, req *pb.SubmitRequest) error {
	if req.GetSpec().GetStreams() && id.Kind != auth.Submit {
		return &fsm.Refusal{
			Kind:    reason.Denied,
			Message: "only a job's own client gets its input and output: use a submit capability (weir client add)",
		}
	}
	return nil
}

// admitAttach returns the running job that the caller may attach to. It records a new terminal, second
// process or forward in the audit.
func (s *consoleService) admitAttach(ctx context.Context, r *pb.AttachRequest) (*fsm.Job, error) {
	if r == nil {
		return nil, invalidError("a console's first message must say what to attach to")
	}
	job, err := s.findJobFor(r.Job, auth.From(ctx).MayAttach) // only submit capabilities may call Attach
	if err != nil {
		return nil, err
	}
	var spec pb.JobSpec
	if err := proto.Unmarshal(job.Spec, &spec); err != nil {
		return nil, fmt.Errorf("read the spec of job %d: %w", job.ID, err)
	}
	if err := jobkind.CheckAttach(&spec, r); err != nil {
		return nil, &fsm.Refusal{Kind: fsm.Refused, Message: fmt.Sprintf("job %d: %v", job.ID, err)}
	}
	if job.Lease == 0 || job.Lease != fsm.LeaseID(r.Lease) {
		return nil, &fsm.Refusal{Kind: fsm.Fenced, Message: fmt.Sprintf("job %d is no longer running there", job.ID)}
	}
	if r.Resume || (r.Guest == nil && spec.Terminal == nil) {
		// A resumed console needs no new check or audit record: the worker resumes only consoles
		// that were admitted here.
		return job, nil
	}
	if err := s.checkTerminalsAllowed(job.Pool); err != nil {
		return nil, err
	}
	return job, s.auditAttach(ctx, job, r.Guest)
}

// auditAttach records a new terminal, second process or port forward in the audit. It leaves out
// the command, whose arguments may be confidential.
func (s *consoleService) auditAttach(ctx context.Context, job *fsm.Job, guest *pb.GuestProcess) error {
	change := &pb.RecordChange{Action: "job.terminal", Pool: job.Pool, Target: job.ID.String(), Detail: "worker=" + job.Last().Worker}
	if ports := guest.GetForwardedPorts(); len(ports) > 0 {
		change.Action = "job.forward"
		change.Detail += " ports=" + strings.ReplaceAll(strings.Trim(fmt.Sprint(ports), "[]"), " ", ",")
	} else if guest != nil {
		change.Detail += " process=second"
		if guest.Terminal == nil {
			change.Action = "job.exec"
		}
	}
	s.Guard.AuditAttach(ctx, change)
	return s.recordChange(ctx, change)
}
