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
	"github.com/weirbuild/weir/internal/retry"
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
		attempts := strings.Split(r.Log, "Building on ")
		result := soakResult{log: r.Log, attempts: len(attempts) - 1}
		result.worker, _, _ = strings.Cut(attempts[len(attempts)-1], "\n")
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

// runDirectly runs a build with the Go client, and returns the log of its last attempt. readResult returns what a
// successful job has stored.
func (s *soak) runDirectly(b *soakBuild, pool string, spec *pb.JobSpec, readResult func(context.Context, uint64) (string, error)) string {
	var cancelling sync.WaitGroup
	defer cancelling.Wait()
	ctx, end := context.WithTimeout(s.t.Context(), soakBuildTimeout)
	defer end()
	reply, err := s.ci.Submit(ctx, &pb.SubmitRequest{Pool: pool, Spec: spec})
	if err != nil {
		s.fail("submit %s: %v", b.name, err)
		return ""
	}
	id := reply.Job
	cancelling.Go(func() { s.cancelOnRequest(ctx, b, id) })
	logs := follower{}
	j, err := s.ci.Follow(ctx, &pb.WatchRequest{Id: id}, logs)
	if err != nil {
		s.fail("follow %s, job %d: %v", b.name, id, err)
		return ""
	}
	attempt := lastAttempt(j)
	if strings.HasSuffix(logs[attempt.GetNumber()], incompleteMarker) && s.ledger.isLost(attempt.Worker) {
		s.ledger.addCount("logs that were whole only after their lost worker had returned", 1)
		logs = s.awaitWholeLog(ctx, id, attempt.Number)
	}
	result := soakResult{log: logs[attempt.GetNumber()], worker: attempt.GetWorker(), attempts: len(j.Attempts)}
	if j.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED {
		stored, err := readResult(ctx, id)
		s.checkStoredResult(b, stored, err)
	} else {
		result.failure = fmt.Sprintf("job %d: %v: %s", id, j.Outcome.Kind, j.Outcome.Message)
		// A command that is known to have succeeded must keep its result and its artifacts.
		isInterrupted := j.Outcome.Kind == pb.OutcomeKind_OUTCOME_LOST || j.Outcome.Kind == pb.OutcomeKind_OUTCOME_WORKER_ERROR
		result.isExcusable = spec.AtMostOnce && isInterrupted && j.Outcome.Command != pb.CommandState_COMMAND_STATE_SUCCEEDED
	}
	s.ledger.judgeResult(b, result)
	return result.log
}

// awaitWholeLog returns what it has got when ctx ends.
func (s *soak) awaitWholeLog(ctx context.Context, job uint64, attempt uint32) follower {
	for {
		logs := follower{}
		err := s.ci.Tail(ctx, &pb.ReadLogRequest{Job: job, Attempt: attempt, Follow: true}, logs.Log)
		if (err == nil && !strings.HasSuffix(logs[attempt], incompleteMarker)) || retry.Sleep(ctx, time.Second) != nil {
			return logs
		}
	}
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

// readPushedResult returns the file /out of an image in the registry, which may be restarting.
func readPushedResult(ctx context.Context, reference string) (text string, err error) {
	err = retryDuringOutage(ctx, func() (err error) {
		text, err = readFileOfImage(ctx, reference, "out")
		return err
	})
	return text, err
}

func readFileOfImage(ctx context.Context, reference, file string) (string, error) {
	ref, err := name.ParseReference(reference)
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
		if header.Name == file {
			text, err := io.ReadAll(archive)
			return string(text), err
		}
	}
}
