package fleet

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

var errUnaskedDeletion = errors.New("data is deleted without --delete-data")

func (s *fakeShell) ReadNodeID() (string, error)     { return s.m.name, nil }
func (*fakeShell) DeleteNodeData() (string, error)   { return "", errUnaskedDeletion }
func (*fakeShell) DeleteWorkerData() (string, error) { return "", errUnaskedDeletion }

func (s *fakeShell) RemoveFromJoin([]mtls.Pin, string, string, []string) error {
	return s.change("edit join", func() {})
}

func (s *fakeShell) DisableService(unit setup.Service) error {
	return s.change("disable "+unit.Unit, func() {
		service := s.m.services[unit.Unit]
		s.o.expect(service.builds == 0, "worker %s is stopped while it is busy", s.m.name)
		s.o.expect(service.hasLeft || service.isPaused, "%s is stopped while the cluster counts on it", s.m.name)
		service.process, service.isReady = setup.Process{IsStopped: true}, false
	})
}

// changeService applies change to the named service in the fake cluster, as one interruptible step.
func (o *operator) changeService(call string, services []*fakeService, name string, change func(*fakeService)) error {
	return o.step(call, func() {
		for _, s := range services {
			if s.name == name {
				change(s)
			}
		}
		o.noteChange()
	})
}

func (m fakeMembers) RemoveMember(_ context.Context, req *pb.RemoveMemberRequest, _ ...grpc.CallOption) (*pb.RemoveMemberReply, error) {
	if m.o.refusedRemovals > 0 {
		m.o.refusedRemovals--
		refusal, err := status.New(codes.FailedPrecondition, "refused").WithDetails(&errdetails.ErrorInfo{Domain: reason.Domain, Reason: reason.Refused})
		return nil, cmp.Or(err, refusal.Err())
	}
	return &pb.RemoveMemberReply{}, m.o.changeService("remove member", m.o.nodes, req.Member, func(s *fakeService) { s.hasLeft = true })
}

// GetAutopilot reports no zones.
func (fakeMembers) GetAutopilot(context.Context, *pb.GetAutopilotRequest, ...grpc.CallOption) (*pb.AutopilotStatus, error) {
	return &pb.AutopilotStatus{}, nil
}

func (c fakeCluster) PauseWorkers(_ context.Context, req *pb.PauseWorkersRequest, _ ...grpc.CallOption) (*pb.PauseWorkersReply, error) {
	c.o.expect(req.Reason == removalReason, "something other than a removal pauses %v", req.Names)
	return &pb.PauseWorkersReply{}, c.o.changeService("pause", c.o.workers, req.Names[0], func(s *fakeService) {
		s.isPaused = true
		c.o.after(time.Duration(s.builds)*buildTime, s, func() { s.builds = 0 })
	})
}

func (c fakeCluster) ForgetWorker(_ context.Context, req *pb.ForgetWorkerRequest, _ ...grpc.CallOption) (*pb.ForgetWorkerReply, error) {
	return &pb.ForgetWorkerReply{}, c.o.changeService("forget", c.o.workers, req.Name, func(s *fakeService) { s.hasLeft = true })
}
