package cli

import (
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/scheduler/kinds"
)

func newJobDownload(e *cmdenv.Env) *cobra.Command {
	var retryFor time.Duration
	c := &cobra.Command{
		Use: "download ID DIR [PATTERN...]", Short: "Download a job's artifacts",
		Long: "Download the artifacts of a finished job into a directory: all of them, or those that match the patterns. " +
			"Files with the same names are replaced. Nothing is written outside the directory or into a .git, and links that " +
			"lead outside are skipped. If a pattern matches nothing, the other files are downloaded and the exit code is 4. " +
			"Without patterns, a CI step's own client and admins also get its changes, in .weir-changes.",
		Example: "  weir job download 42 out\n  weir job download 42 . bin/app '**/junit.xml'",
		Args:    cobra.MinimumNArgs(2), ValidArgsFunction: completeJobs(e),
		RunE: func(c *cobra.Command, args []string) error {
			id, err := jobview.ParseID(args[0])
			if err != nil {
				return err
			}
			patterns, err := parsePatterns(args[2:])
			if err != nil {
				return err
			}
			to := treesync.Destination{Dir: args[1]}
			if err := to.Check(); err != nil {
				return err
			}
			return e.WithClientOptions(client.Options{RetryFor: retryFor, Notice: e.PrintNotice}, func(cl *client.Client) error {
				if len(patterns) == 0 {
					return treesync.DownloadAll(c.Context(), e, cl, id, to)
				}
				return treesync.DownloadArtifacts(c.Context(), e, cl, id, to, patterns)
			})
		},
	}
	c.Flags().DurationVar(&retryFor, "retry-for", cmdenv.OutageTimeout, "longest `time` to wait for a cluster that does not answer")
	return c
}

// parsePatterns validates artifact patterns and makes absolute ones relative. It accepts the same
// syntax as --artifact.
func parsePatterns(args []string) (patterns []string, err error) {
	for _, text := range args {
		text = kinds.RelativePattern(text)
		if err := bundle.CheckPattern(text); err != nil {
			return nil, cmdenv.UsageError("%w", err)
		}
		if err := bundle.CheckWindowsPattern(text); err != nil && runtime.GOOS == "windows" {
			return nil, cmdenv.UsageError("%w", err)
		}
		patterns = append(patterns, text)
	}
	return patterns, nil
}
