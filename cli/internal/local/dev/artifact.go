//go:build linux

package dev

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const artifactName = "hello.txt"

// storeArtifact runs a small job that produces an artifact, and returns the job's id once the
// artifact is stored.
func (d *demo) storeArtifact(ctx context.Context, cl *client.Client) (uint64, error) {
	reply, err := cl.Submit(ctx, &pb.SubmitRequest{Pool: poolName, Spec: &pb.JobSpec{
		Kind:      &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sh", "-c", `echo "made by job $WEIR_JOB_ID" >` + artifactName}}},
		Artifacts: []string{artifactName},
	}})
	if err != nil {
		return 0, fmt.Errorf("submit a job with an artifact: %w", err)
	}
	job, err := cl.Follow(ctx, &pb.WatchRequest{Id: reply.Job}, silentFollower{})
	if err != nil {
		return 0, fmt.Errorf("follow the job with an artifact: %w", err)
	}
	if job.Artifacts == nil {
		return 0, fmt.Errorf("job %d has stored no artifact: %s", job.Id, ui.Outcome(job.Outcome))
	}
	d.printStep("job %d has stored the artifact %s", job.Id, artifactName)
	return job.Id, nil
}

// checkArtifact downloads the file of storeArtifact, and checks its content.
func (d *demo) checkArtifact(ctx context.Context, cl *client.Client, job uint64) error {
	dir := filepath.Join(d.Dir, "out")
	if _, err := cl.DownloadArtifacts(ctx, job, dir); err != nil {
		return fmt.Errorf("download the artifact of job %d: %w", job, err)
	}
	got, err := os.ReadFile(filepath.Join(dir, artifactName))
	if want := fmt.Sprintf("made by job %d\n", job); err == nil && string(got) != want {
		err = fmt.Errorf("the artifact of job %d is %q instead of %q", job, got, want)
	}
	return err
}
