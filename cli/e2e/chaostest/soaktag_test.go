//go:build linux

package chaostest

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

const movingImage = registryName + "/nightly:latest"

// runOnMovedTag pushes a new image under the same tag, and runs a container job that must get it. The job may get
// an earlier image only if it overlaps a fault, and its log says so.
func (s *soak) runOnMovedTag(b *soakBuild, version int) {
	if err := s.moveTag(version); err != nil {
		s.fail("%s push %s: %v", formatNow(), movingImage, err)
		return
	}
	script := `echo "image $VERSION."; ` + b.finishScript("ran", "ran")
	job := &pb.SandboxJob{Image: movingImage, Network: "host", Command: &pb.CommandJob{Argv: []string{"sh", "-c", script}}}
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: job}, Artifacts: []string{"out"}, Urgent: true}
	repairs := s.repairs.Load()
	log := s.runDirectly(b, "p", spec, s.readArtifact)
	hasMetFault := s.isInjecting.Load() || s.repairs.Load() != repairs
	switch {
	case strings.Contains(log, fmt.Sprintf("\nimage %d.\n", version)):
		s.ledger.addCount(b.kind+": got the new image", 1)
	case hasMetFault && strings.Contains(log, "[using the stored image of "):
		s.ledger.addCount(b.kind+": got the stored image during a fault", 1)
	default:
		s.fail("%s %s has not run on image %d:\n%s", formatNow(), b.name, version, log)
	}
}

// moveTag pushes an image that has a version in the variable VERSION. The registry may be restarting.
func (s *soak) moveTag(version int) error {
	tag, err := name.NewTag(movingImage)
	if err != nil {
		return err
	}
	image, err := mutate.Config(s.busybox, v1.Config{Env: []string{"PATH=/bin", fmt.Sprint("VERSION=", version)}})
	if err != nil {
		return err
	}
	return retryDuringOutage(s.t.Context(), func() error { return remote.Write(tag, image, remote.WithContext(s.t.Context())) })
}

// retryDuringOutage repeats a request to a server for longer than a fault stops that server.
func retryDuringOutage(ctx context.Context, request func() error) error {
	for end := time.Now().Add(2 * outageLength); ; {
		err := request()
		if err == nil || time.Now().After(end) || retry.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}
