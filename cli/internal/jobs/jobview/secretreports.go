package jobview

import (
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// ListArtifactDeletions returns the commands that delete a secret in a job's test reports: one for the
// job's artifacts, and one for each input whose artifacts are marked too, or cannot be looked up now.
func ListArtifactDeletions(ctx context.Context, cl *client.Client, j *pb.Job) (commands []string) {
	isClean := func(input uint64) bool {
		record, err := cl.Files().FindBundle(ctx, &pb.FindBundleRequest{By: &pb.FindBundleRequest_ArtifactsOf{ArtifactsOf: input}})
		if err != nil {
			return client.Reason(err) == reason.NotFound || client.Reason(err) == reason.Expired
		}
		return !record.GetManifest().GetSecretInReports()
	}
	inputs := slices.DeleteFunc(slices.Clone(j.Spec.GetInputs()), isClean)
	for _, job := range append([]uint64{j.Id}, inputs...) {
		commands = append(commands, fmt.Sprint("weir job delete-artifacts ", job))
	}
	return commands
}
