package client

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func TestSubmitChecksTheFeatureLevel(t *testing.T) {
	var current atomic.Pointer[pb.NodeStatus]
	var submits atomic.Int32
	node := &fakeNode{
		status: func() (*pb.NodeStatus, error) { return current.Load(), nil },
		submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { submits.Add(1); return &pb.SubmitReply{Job: 1}, nil },
	}
	cl := newCluster(t, node).client(t, Options{RetryFor: time.Minute})
	submit := func(cl *Client, spec *pb.JobSpec) error {
		_, err := cl.Submit(t.Context(), &pb.SubmitRequest{Spec: spec})
		return err
	}

	current.Store(&pb.NodeStatus{State: "leader", FeatureLevel: 6}) // The first release does not report AgreedLevel.
	if err := submit(cl, &pb.JobSpec{Concurrency: &pb.Concurrency{Key: "k"}}); err != nil {
		t.Errorf("a job that every release understands: %v", err)
	}
	if err := submit(cl, &pb.JobSpec{Pull: true}); !Refused(err) || !strings.Contains(Message(err), "does not support --pull") {
		t.Errorf("a new option on an old node: %v", err)
	}
	stream, err := cl.Jobs().SubmitStream(t.Context())
	testenv.Must(t, err)
	if err := stream.Send(&pb.SubmitRequest{Spec: &pb.JobSpec{Pull: true}}); !Refused(err) {
		t.Errorf("the same on a stream: %v", err)
	}

	current.Store(&pb.NodeStatus{State: "leader", FeatureLevel: 10, AgreedLevel: 9})
	if lacking, err := cl.Unsupported(t.Context(), jobkind.Pull|jobkind.ConcurrencyKey); err != nil || lacking != jobkind.Pull {
		t.Errorf("a cluster with an old member lacks %q (%v)", lacking, err)
	}

	current.Store(&pb.NodeStatus{State: "candidate", FeatureLevel: 10})
	if err := submit(cl.RetryFor(100*time.Millisecond), &pb.JobSpec{Pull: true}); !errors.As(err, new(*UnavailableError)) {
		t.Errorf("without a leader the level is unknown, which is no refusal: %v", err)
	}
	if n := submits.Load(); n != 1 {
		t.Errorf("%d jobs reached the node, want only the first", n)
	}

	current.Store(&pb.NodeStatus{State: "leader", FeatureLevel: 10, AgreedLevel: 10})
	if err := submit(cl, &pb.JobSpec{Pull: true}); err != nil {
		t.Errorf("after the upgrade: %v", err)
	}
	current.Store(&pb.NodeStatus{State: "follower", FeatureLevel: 10}) // a node that is catching up
	if err := submit(cl, &pb.JobSpec{Pull: true}); err != nil {
		t.Errorf("the level was forgotten: %v", err)
	}
}

func TestOlderClustersDoNotIgnoreNamesAndSearches(t *testing.T) {
	var level atomic.Uint32
	node := &fakeNode{
		status: func() (*pb.NodeStatus, error) {
			return &pb.NodeStatus{State: "leader", FeatureLevel: level.Load(), AgreedLevel: level.Load()}, nil
		},
		submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return &pb.SubmitReply{Job: 1}, nil },
	}
	cl := newCluster(t, node).client(t, Options{RetryFor: time.Minute})
	for _, n := range []uint32{aboutLevel - 1, aboutLevel} {
		level.Store(n)
		supported, err := cl.SupportsAbout(t.Context())
		if err != nil || supported != (n == aboutLevel) {
			t.Errorf("level %d supports names: %v (%v)", n, supported, err)
		}
		_, err = cl.Submit(t.Context(), &pb.SubmitRequest{Spec: &pb.JobSpec{}, About: &pb.JobAbout{Name: "lint"}})
		if Refused(err) == supported {
			t.Errorf("level %d: submit with a name: %v", n, err)
		}
		if err := checkFiltersApplied(&pb.ListJobsRequest{Search: "lint"}, &pb.ListJobsReply{FilterLevel: n}); Refused(err) == supported {
			t.Errorf("level %d: search: %v", n, err)
		}
	}
	if err := checkFiltersApplied(&pb.ListJobsRequest{Pool: "p"}, &pb.ListJobsReply{}); err != nil {
		t.Errorf("a filter that every release knows: %v", err)
	}
}
