package client

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSubmitKeepsOptionsFromOldNodes(t *testing.T) {
	var level atomic.Uint32
	var submits atomic.Int32
	node := &fakeNode{
		status: func() (*pb.NodeStatus, error) {
			return &pb.NodeStatus{State: "leader", FeatureLevel: level.Load()}, nil
		},
		submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { submits.Add(1); return &pb.SubmitReply{Job: 1}, nil },
	}
	cl := newCluster(t, node).client(t, Options{})
	submit := func() error {
		_, err := cl.Submit(t.Context(), &pb.SubmitRequest{Spec: &pb.JobSpec{Pull: true}})
		return err
	}

	level.Store(release.BaseLevel - 1)
	if err := submit(); !Refused(err) || !strings.Contains(Message(err), release.UpgradeAdvice) || submits.Load() != 0 {
		t.Errorf("an old node has got %d jobs: %v", submits.Load(), err)
	}
	level.Store(release.BaseLevel)
	testenv.Must(t, submit())
	_, err := cl.Submit(t.Context(), &pb.SubmitRequest{Spec: &pb.JobSpec{Pull: true, Workspace: &pb.Workspace{Rules: &pb.SharingRules{}}}})
	if !Refused(err) || !strings.Contains(Message(err), "does not support one workspace for all commands of a tree:") {
		t.Errorf("an option of a later level: %v", err)
	}
	level.Store(0)
	if err := submit(); err != nil {
		t.Errorf("the client has asked again: %v", err)
	}
}
