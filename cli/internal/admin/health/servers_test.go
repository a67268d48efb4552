package health

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestDescribeAwaitedServers(t *testing.T) {
	got := DescribeAwaitedServers([]*pb.Worker{
		{Pool: "linux", Name: "w1", AwaitedServers: []string{"git server forge", "registry hub"}},
		{Pool: "linux", Name: "w2"},
		{Pool: "mac", Name: "m1", AwaitedServers: []string{"registry hub"}},
	})
	want := []string{
		"In the last five minutes, jobs have waited for registry hub on 2 workers: linux/w1, mac/m1.",
		"In the last five minutes, jobs have waited for git server forge on 1 worker: linux/w1.",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
