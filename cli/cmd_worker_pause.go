package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// pauseOptions holds the flags of the commands that pause workers.
type pauseOptions struct {
	all     bool
	create  bool
	wait    bool
	reason  string
	timeout time.Duration
}

func newWorkerPause(e *cmdenv.Env) *cobra.Command {
	var o pauseOptions
	c := &cobra.Command{
		Use: "pause POOL [NAME...]", Short: "Stop giving new jobs to workers",
		Long: "Stop giving new jobs to workers, until weir worker unpause. Running jobs continue, and jobs reserved for these " +
			"workers go to others. Workers stay paused when they restart, even if another machine takes their name.",
		Example: "  weir worker pause linux w1 w2 --reason \"new disks\" --wait",
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: completeWorkers(e),
		RunE: func(c *cobra.Command, args []string) error { return o.run(c, e, args, false) },
	}
	o.addFlags(e, c)
	c.Flags().BoolVar(&o.wait, "wait", false, "wait for the workers' jobs, artifacts and logs, as weir worker drain does")
	return c
}

func newWorkerDrain(e *cmdenv.Env) *cobra.Command {
	o := pauseOptions{wait: true}
	c := &cobra.Command{
		Use: "drain POOL [NAME...]", Short: "Pause workers and wait until their jobs have finished",
		Long: "Pause workers, as weir worker pause does, and wait until their jobs have finished and the cluster has their artifacts and logs. " +
			"If no byte of a worker's logs is stored for 30 seconds, the command warns and waits for them no longer. The workers stay paused " +
			"afterwards, even if you interrupt the command or --timeout expires (exit code 7).",
		Example: "  weir worker drain linux w1 --reason \"new disks\" && ssh w1 poweroff",
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: completeWorkers(e),
		RunE: func(c *cobra.Command, args []string) error { return o.run(c, e, args, false) },
	}
	o.addFlags(e, c)
	return c
}

func newWorkerUnpause(e *cmdenv.Env) *cobra.Command {
	var o pauseOptions
	c := &cobra.Command{
		Use: "unpause POOL [NAME...]", Short: "Give new jobs to paused workers again",
		Long: "Give new jobs to paused workers again. This also forgets their failures, so that a repaired worker is no longer held back.",
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: completeWorkers(e),
		RunE: func(c *cobra.Command, args []string) error { return o.run(c, e, args, true) },
	}
	e.AddClientFlags(c)
	c.Flags().BoolVar(&o.all, "all", false, "all workers of the pool")
	addAutoCreate(c, &o.create)
	return c
}

func addAutoCreate(c *cobra.Command, create *bool) {
	c.Flags().BoolVar(create, "auto-create", false, "also accept names of workers that have never connected")
}

func (o *pauseOptions) addFlags(e *cmdenv.Env, c *cobra.Command) {
	e.AddClientFlags(c)
	c.Flags().BoolVar(&o.all, "all", false, "all workers of the pool")
	addAutoCreate(c, &o.create)
	c.Flags().StringVar(&o.reason, "reason", "", "`text` to show to users whose jobs wait")
	c.Flags().DurationVar(&o.timeout, "timeout", 0, "longest `time` to wait (default: no limit)")
}

func (o *pauseOptions) run(c *cobra.Command, e *cmdenv.Env, args []string, resume bool) error {
	ctx := c.Context()
	pool := args[0]
	names := args[1:]
	if o.all == (len(names) > 0) {
		return cmdline.WorkerChoiceError(c.Name(), args)
	}
	return e.WithNotifyingClient(func(cl *client.Client) error {
		r, err := cl.Admin().PauseWorkers(ctx, &pb.PauseWorkersRequest{
			Pool:   pool,
			Names:  names,
			All:    o.all,
			Resume: resume,
			Reason: o.reason,
			Create: o.create,
		})
		if err != nil {
			return err
		}
		workers := ui.Count(len(r.Workers), "worker", "workers")
		if resume {
			e.PrintStatus("unpaused %s of pool %s", workers, pool)
		} else {
			e.PrintStatus("paused %s of pool %s; to undo this, use weir worker unpause", workers, pool)
		}
		if !o.wait {
			return nil
		}
		drain := &health.DrainReporter{Env: e, Cluster: cl.RetryFor(cmdenv.OutageTimeout), Pool: pool}
		return drain.AwaitIdle(ctx, r.Workers, o.timeout)
	})
}
