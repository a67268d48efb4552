//go:build linux

package docker

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// The worker's proxies reach all steps, unless the argument would show a password or the job sets it
// itself.
func TestProxiesAreBuildArguments(t *testing.T) {
	r := Request{
		Job: &pb.DockerJob{BuildArgs: []*pb.EnvVar{{Name: "no_proxy", Value: "mine"}}},
		Passed: []string{
			"http_proxy=http://proxy:3128", "HTTPS_PROXY=http://proxy:3128", "all_proxy=http://me:hunter2@proxy:3128", "no_proxy=localhost", "GOPROXY=direct",
		},
	}
	if got, want := r.buildArgs(), []string{"no_proxy=mine", "http_proxy=http://proxy:3128", "HTTPS_PROXY=http://proxy:3128"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
