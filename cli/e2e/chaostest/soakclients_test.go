//go:build linux

package chaostest

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/cli/internal/ocluster/oclustertest"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// soakBuildTimeout includes the wait behind a whole burst.
const soakBuildTimeout = 4 * testTimeout

func (s *soak) runThroughGateway(b *soakBuild, peer *oclustertest.Peer, build oclustertest.Build) {
	build.Cancel = b.cancelled
	select {
	case r := <-peer.Submit(build):
		result := soakResult{log: r.Log}
		if r.Err != nil {
			result.failure = r.Err.Error()
			// The gateways have the manual's --fail-lost-builds.
			result.isExcusable = strings.Contains(result.failure, "was interrupted") || strings.Contains(result.failure, "log is incomplete")
		}
		s.ledger.judgeResult(b, result)
	case <-time.After(soakBuildTimeout):
		s.fail("%s has not ended after %v", b.name, soakBuildTimeout)
	}
}

// runDirectly runs a build with the Go client. readResult returns what a successful job has stored.
func (s *soak) runDirectly(b *soakBuild, pool string, spec *pb.JobSpec, readResult func(context.Context, uint64) (string, error)) {
	var cancelling sync.WaitGroup
	defer cancelling.Wait()
	ctx, end := context.WithTimeout(s.t.Context(), soakBuildTimeout)
	defer end()
	reply, err := s.ci.Submit(ctx, &pb.SubmitRequest{Pool: pool, Spec: spec})
	if err != nil {
		s.fail("submit %s: %v", b.name, err)
		return
	}
	id := reply.Job
	cancelling.Go(func() { s.cancelOnRequest(ctx, b, id) })
	logs := follower{}
	j, err := s.ci.Follow(ctx, &pb.WatchRequest{Id: id}, logs)
	if err != nil {
		s.fail("follow %s, job %d: %v", b.name, id, err)
		return
	}
	result := soakResult{log: logs[lastAttempt(j).GetNumber()]}
	isLogLost := strings.HasSuffix(result.log, incompleteMarker)
	if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		result.failure = fmt.Sprintf("job %d: %v: %s", id, j.Outcome.Kind, j.Outcome.Message)
	}
	switch j.Outcome.Kind {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED:
		stored, err := readResult(ctx, id)
		s.checkStoredResult(b, stored, err)
		result.isExcusable = isLogLost && !b.isBroken
	case pb.OutcomeKind_OUTCOME_FAILED:
		result.isExcusable = isLogLost && b.isBroken
	case pb.OutcomeKind_OUTCOME_LOST, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		result.isExcusable = spec.AtMostOnce
	}
	s.ledger.judgeResult(b, result)
}

func (s *soak) cancelOnRequest(ctx context.Context, b *soakBuild, job uint64) {
	select {
	case <-ctx.Done():
	case <-b.cancelled:
		_, err := s.ci.Jobs().Cancel(ctx, &pb.CancelRequest{Id: job})
		if hasEnded := client.Reason(err) == reason.Refused || ctx.Err() != nil; err != nil && !hasEnded {
			s.fail("cancel %s, job %d: %v", b.name, job, err)
		}
	}
}

func (s *soak) checkStoredResult(b *soakBuild, stored string, err error) {
	if err != nil || stored != b.wantResult {
		s.fail("%s has stored %q (%v), want %q", b.name, stored, err, b.wantResult)
	}
}

func (s *soak) readArtifact(ctx context.Context, job uint64) (string, error) {
	dir := s.Path(fmt.Sprint("artifacts-", job))
	defer os.RemoveAll(dir)
	if _, err := s.ci.DownloadArtifacts(ctx, job, dir); err != nil {
		return "", err
	}
	text, err := os.ReadFile(filepath.Join(dir, "out"))
	return string(text), err
}

// readPushedResult returns the file /out of an image in the registry.
func readPushedResult(ctx context.Context, reference string) (string, error) {
	ref, err := name.ParseReference(reference, name.Insecure)
	if err != nil {
		return "", err
	}
	image, err := remote.Image(ref, remote.WithContext(ctx))
	if err != nil {
		return "", err
	}
	files := mutate.Extract(image)
	defer files.Close()
	for archive := tar.NewReader(files); ; {
		header, err := archive.Next()
		if err != nil {
			return "", err
		}
		if header.Name == "out" {
			text, err := io.ReadAll(archive)
			return string(text), err
		}
	}
}
