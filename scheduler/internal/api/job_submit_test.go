package api

import (
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/leader"
	"github.com/weirbuild/weir/scheduler/internal/state/statetest"
)

// The store refuses a command above the cluster's level, so this keeps a job from nodes that would misread it.
func TestSubmitNamesTheLevelOfItsSpec(t *testing.T) {
	s := newJobService(&common{Config{Store: statetest.Start(t, nil), Leader: &leader.Leader{}}})
	spec := validSpec()
	spec.Git = nil
	spec.Upload = strings.Repeat("0", 64)
	spec.Layers = &pb.UploadLayers{Files: []string{spec.Upload}, Tree: strings.Repeat("0", 64)}
	spec.Workspace = &pb.Workspace{Id: strings.Repeat("0", 32), Rules: &pb.SharingRules{}}
	req := &pb.SubmitRequest{Pool: "p", Spec: spec, Key: client.NewRequestKey(time.Now())}
	sub, err := s.prepareSubmission(auth.Identity{Kind: auth.Submit, Client: "ci"}, req)
	testenv.Must(t, err)
	if sub.command.MinLevel != fsm.SharingRulesLevel {
		t.Errorf("the command names level %d, want %d", sub.command.MinLevel, fsm.SharingRulesLevel)
	}
}

// A retried step may have other variables, or come from a release that sends none.
func TestCIRunMakesNoOtherSubmit(t *testing.T) {
	digest := func(run *pb.CIRun) [32]byte {
		spec := validSpec()
		spec.CiRun = run
		marshalled, err := marshal.Marshal(spec)
		testenv.Must(t, err)
		sum, err := digestOf(spec, marshalled)
		testenv.Must(t, err)
		return sum
	}
	if digest(nil) != digest(&pb.CIRun{Variables: []*pb.EnvVar{{Name: "GITHUB_SHA", Value: "1"}}}) {
		t.Error("the digests differ")
	}
}
