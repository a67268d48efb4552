package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newPoolPause(e *cmdenv.Env) *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use: "pause NAME", Short: "Stop starting jobs of a pool",
		Long: "Stop starting jobs of a pool, until weir pool unpause. The pool still accepts jobs, and running jobs continue.",
		Args: cobra.ExactArgs(1), ValidArgsFunction: completePools(e),
		RunE: func(c *cobra.Command, args []string) error { return pausePool(c.Context(), e, args[0], false, reason) },
	}
	c.Flags().StringVar(&reason, "reason", "", "`text` to show to users whose jobs wait")
	return c
}

func newPoolUnpause(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use: "unpause NAME", Short: "Start jobs of a paused pool again",
		Args: cobra.ExactArgs(1), ValidArgsFunction: completePools(e),
		RunE: func(c *cobra.Command, args []string) error { return pausePool(c.Context(), e, args[0], true, "") },
	}
}

func pausePool(ctx context.Context, e *cmdenv.Env, name string, resume bool, reason string) error {
	return e.WithClient(func(cl *client.Client) error {
		_, err := cl.Admin().PausePool(ctx, &pb.PausePoolRequest{Name: name, Resume: resume, Reason: reason})
		if resume {
			return e.ReportSuccess(err, "pool %s is no longer paused", name)
		}
		return e.ReportSuccess(err, "pool %s is paused", name)
	})
}
