package api

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/leader"
	"github.com/weirbuild/weir/scheduler/internal/state/statetest"
)

// The store refuses a command above the cluster's level, so this keeps a job from nodes that would misread it.
func TestSubmitNamesTheLevelOfItsSpec(t *testing.T) {
	s := newJobService(&common{Config{Store: statetest.Start(t, nil), Leader: &leader.Leader{}}})
	spec := validSpec()
	spec.AtMostOnce = true
	req := &pb.SubmitRequest{Pool: "p", Spec: spec, Key: client.NewRequestKey(time.Now())}
	sub, err := s.prepareSubmission(auth.Identity{Kind: auth.Submit, Client: "ci"}, req)
	testenv.Must(t, err)
	if want := jobkind.AtMostOnce.Level(); sub.command.MinLevel != want || want == 0 {
		t.Errorf("the command names level %d, want %d", sub.command.MinLevel, want)
	}
}
