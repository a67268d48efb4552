package web

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// The overview lists each warning of the nodes and workers once.
func TestOverviewListsWarningsOnce(t *testing.T) {
	var d overviewData
	d.addWorkerProblems([]*pb.Worker{{Name: "w1", Pool: "linux", Connected: true, Why: "the disk is nearly full"}, {Name: "w2", Connected: true},
		{Name: "w3", Pool: "linux", Connected: true, State: "ready", Blame: &pb.WorkerBlame{Failures: 6}}})
	d.addNodes(nodeRows([]client.NodeReport{
		{Status: &pb.NodeStatus{Name: "n1", State: "leader", Warning: "the last backup is old"}},
		{Status: &pb.NodeStatus{Name: "n2", Warning: "the certificate expires"}},
		{Status: &pb.NodeStatus{Name: "n3", Warning: "the certificate expires", Disk: "no space left"}},
		{Status: &pb.NodeStatus{Name: "n4"}},
	}))
	want := []finding{
		{"node n1: the last backup is old", "/cluster"},
		{"nodes n2, n3: the certificate expires", "/cluster"},
		{"node n3: disk error: no space left", "/cluster"},
		{"worker w1 of pool linux takes no jobs: the disk is nearly full", "/worker/linux/w1"},
		{"worker w3 of pool linux has failed 6 attempts at work that succeeds elsewhere", "/worker/linux/w3"},
	}
	if !slices.Equal(d.Problems, want) {
		t.Errorf("the problems are %q; want %q", d.Problems, want)
	}
}

func TestOverviewSaysThatAPoolHasNoWorkers(t *testing.T) {
	var d overviewData
	err := d.addPoolProblems(t.Context(), nil, []*pb.Pool{{Name: "idle"}, {Name: "spot", Queued: 2, Unrunnable: 2}})
	if want := []finding{{"pool spot has no workers, and 2 jobs wait for one", "/pool/spot"}}; err != nil || !slices.Equal(d.Problems, want) {
		t.Errorf("got %v (%v), want %v", d.Problems, err, want)
	}
}

func TestListNamesACommandThatFindsItsJobs(t *testing.T) {
	for want, q := range map[string]jobsQuery{
		"weir jobs --search acme/api":           {Repo: "acme/api"},
		"weir jobs --pool p --state unrunnable": {Pool: "p", State: "queued", Unrunnable: true},
	} {
		if got := q.commandLine(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
