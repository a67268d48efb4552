package cli

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newWorkerExec(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "exec POOL -- CMD [ARG...]", Short: "Run a local command once for each worker of a pool",
		Long: "Run a command on this machine once for each worker of a pool, one worker after the other. {} in the command " +
			"stands for the worker's name. If the command fails for one worker, weir continues with the others and exits " +
			"with 7.",
		Example: "  weir worker exec linux -- ssh {} uname -r",
		Args:    cobra.MinimumNArgs(2), ValidArgsFunction: completePools(e),
		RunE: func(c *cobra.Command, args []string) error {
			var names []string
			err := e.WithClient(func(cl *client.Client) error {
				list, err := cl.Admin().ListWorkers(c.Context(), &pb.ListWorkersRequest{Pool: args[0]})
				for _, w := range list.GetWorkers() {
					names = append(names, w.Name)
				}
				return err
			})
			if err != nil {
				return err
			}
			return execEach(c.Context(), e, names, args[1:])
		},
	}
	e.AddClientFlags(c)
	return c
}

// execEach runs argv once for each worker name, with {} replaced by the name.
func execEach(ctx context.Context, e *cmdenv.Env, names, argv []string) error {
	var failed []string
	for _, name := range names {
		own := make([]string, len(argv))
		for i, arg := range argv {
			own[i] = strings.ReplaceAll(arg, "{}", name)
		}
		cmd := exec.CommandContext(ctx, own[0], own[1:]...)
		cmd.Stdout, cmd.Stderr = e.Stdout, e.Stderr
		if err := cmd.Run(); err != nil {
			e.PrintStatus("%s: %v", name, err)
			failed = append(failed, name)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%s failed for %d of %d workers: %s", argv[0], len(failed), len(names), strings.Join(failed, ", "))
	}
	return nil
}
