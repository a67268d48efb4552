package jobview

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestPinImagesUsesTheDigestsInTheLog(t *testing.T) {
	first, second := "sha256:"+strings.Repeat("1", 64), "sha256:"+strings.Repeat("2", 64)
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: "base:1"}},
		Services: []*pb.Service{{Image: "my/base:1"}, {Image: "db@" + first}, {Image: "redis"}}}
	log := "my/base:1 is " + second + "\nbase:1 is " + first + " (resolved just now)\nbase:1 is " + second + "\n"
	unpinned := PinImages(spec, func() []byte { return []byte(log) })
	got := []string{spec.GetSandbox().Image, spec.Services[0].Image, spec.Services[1].Image, spec.Services[2].Image}
	if want := []string{"base:1@" + first, "my/base:1@" + second, "db@" + first, "redis"}; !slices.Equal(got, want) || !slices.Equal(unpinned, want[3:]) {
		t.Errorf("images %q, of which %q are reported; want %q", got, unpinned, want)
	}
}

func TestPinImagesTellsTheJobsPlatformFromItsServices(t *testing.T) {
	native, narrow := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64)
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: "db"}}, Services: []*pb.Service{{Image: "db"}}}
	PinImages(spec, func() []byte { return []byte("db is " + native + "\ndb is " + narrow + "\n") })
	if spec.Services[0].Image != "db@"+native || spec.GetSandbox().Image != "db@"+narrow {
		t.Errorf("got %v", spec)
	}
}

func TestPinImagesSkipsAnImageWhoseTagHasMovedDuringItsDownload(t *testing.T) {
	old, moved := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64)
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: &pb.SandboxJob{Image: "app"}}}
	PinImages(spec, func() []byte {
		return []byte("app is " + old + "\n[app has moved since that download began]\napp is " + moved + "\napp is " + old + "\n")
	})
	if got := spec.GetSandbox().Image; got != "app@"+moved {
		t.Errorf("got %s", got)
	}
}
