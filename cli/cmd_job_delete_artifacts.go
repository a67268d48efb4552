package cli

import (
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func newJobDeleteArtifacts(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use: "delete-artifacts ID", Short: "Delete a job's artifacts",
		Long: "Delete the artifacts of a finished job, to make room or because they contain a secret. The job and its log stay, " +
			"and the audit records who did it. Nobody can download them from then on, and the nodes delete their copies within minutes.\n\n" +
			"This needs the capability of the job's client, or of an operator. It is refused while an unfinished job has them as an input.",
		Example: "  weir job delete-artifacts 42",
		Args:    cobra.ExactArgs(1), ValidArgsFunction: completeJobs(e),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := jobview.ParseID(args[0])
			if err != nil {
				return err
			}
			return e.WithClient(func(cl *client.Client) error {
				if err := checkSupported(c.Context(), cl, jobkind.RequireArtifacts, "deleting artifacts"); err != nil { // of the same level
					return err
				}
				r, err := cl.Files().DeleteArtifacts(c.Context(), &pb.DeleteArtifactsRequest{Job: id})
				if r.GetStoredBytes() == 0 {
					return e.ReportSuccess(err, "the artifacts of job %d are already gone", id)
				}
				return e.ReportSuccess(err, "deleted the artifacts of job %d (%s stored)", id, ui.Size(r.StoredBytes))
			})
		},
	}
}
