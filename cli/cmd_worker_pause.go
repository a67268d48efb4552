package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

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

func newWorkerPause(e *env) *cobra.Command {
	var o pauseOptions
	c := &cobra.Command{
		Use: "pause POOL [NAME...]", Short: "Stop giving new jobs to workers",
		Long: "Stop giving new jobs to workers, until weir worker unpause. Running jobs continue, and jobs reserved for these " +
			"workers go to others. Workers stay paused when they restart, even if another machine takes their name.",
		Example: "  weir worker pause linux w1 w2 --reason \"new disks\" --wait",
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: e.completeWorkers,
		RunE: func(c *cobra.Command, args []string) error { return o.run(c, e, args, false) },
	}
	o.addFlags(e, c)
	c.Flags().BoolVar(&o.wait, "wait", false, "wait until the workers run no more jobs, as weir worker drain does")
	return c
}

func newWorkerDrain(e *env) *cobra.Command {
	o := pauseOptions{wait: true}
	c := &cobra.Command{
		Use: "drain POOL [NAME...]", Short: "Pause workers and wait until their jobs have finished",
		Long: "Pause workers, as weir worker pause does, and wait until their jobs have finished. The workers stay paused " +
			"afterwards, even if you interrupt the command or --timeout expires (exit code 7).",
		Example: "  weir worker drain linux w1 --reason \"new disks\" && ssh w1 poweroff",
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: e.completeWorkers,
		RunE: func(c *cobra.Command, args []string) error { return o.run(c, e, args, false) },
	}
	o.addFlags(e, c)
	return c
}

func newWorkerUnpause(e *env) *cobra.Command {
	var o pauseOptions
	c := &cobra.Command{
		Use: "unpause POOL [NAME...]", Short: "Give new jobs to paused workers again",
		Long: "Give new jobs to paused workers again. This also forgets their failures, so that a repaired worker is no longer held back.",
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: e.completeWorkers,
		RunE: func(c *cobra.Command, args []string) error { return o.run(c, e, args, true) },
	}
	e.addClientFlags(c)
	c.Flags().BoolVar(&o.all, "all", false, "all workers of the pool")
	addAutoCreate(c, &o.create)
	return c
}

func addAutoCreate(c *cobra.Command, create *bool) {
	c.Flags().BoolVar(create, "auto-create", false, "also accept names of workers that have never connected")
}

func (o *pauseOptions) addFlags(e *env, c *cobra.Command) {
	e.addClientFlags(c)
	c.Flags().BoolVar(&o.all, "all", false, "all workers of the pool")
	addAutoCreate(c, &o.create)
	c.Flags().StringVar(&o.reason, "reason", "", "`text` to show to users whose jobs wait")
	c.Flags().DurationVar(&o.timeout, "timeout", 0, "longest `time` to wait (default: no limit)")
}

func (o *pauseOptions) run(c *cobra.Command, e *env, args []string, resume bool) error {
	ctx, pool, names := c.Context(), args[0], args[1:]
	if o.all == (len(names) > 0) {
		return workerChoiceError(c.Name(), args)
	}
	return e.withNotifyingClient(func(cl *client.Client) error {
		r, err := cl.Admin().PauseWorkers(ctx, &pb.PauseWorkersRequest{Pool: pool, Names: names, All: o.all, Resume: resume, Reason: o.reason, Create: o.create})
		if err != nil {
			return err
		}
		workers := ui.Count(len(r.Workers), "worker", "workers")
		if resume {
			e.printStatus("unpaused %s of pool %s", workers, pool)
		} else {
			e.printStatus("paused %s of pool %s; to undo this, use weir worker unpause", workers, pool)
		}
		if !o.wait {
			return nil
		}
		return e.awaitIdle(ctx, cl.RetryFor(outageTimeout), pool, r.Workers, o.timeout)
	})
}

// awaitIdle waits until the workers run no jobs, and reports each change in their number. It
// continues when the leader changes.
func (e *env) awaitIdle(ctx context.Context, cl *client.Client, pool string, names []string, timeout time.Duration) error {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, fmt.Errorf("jobs are still running after %v; the workers stay paused (to stop the jobs, use weir worker evict)", timeout))
		defer cancel()
	}
	wanted := map[string]bool{}
	for _, name := range names {
		wanted[name] = true
	}
	told := ""
	defer e.endProgress()
	return pollUntil(ctx, workerPollInterval, func() (bool, error) {
		list, err := cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: pool})
		if err != nil {
			return false, err
		}
		var busy []string
		jobs := 0
		for _, w := range list.Workers {
			if wanted[w.Name] && w.Running > 0 {
				busy = append(busy, w.Name)
				jobs += int(w.Running)
			}
		}
		line := "no jobs are running on them"
		if len(names) == 1 {
			line = "no jobs are running on " + names[0]
		}
		if len(busy) > 0 {
			line = fmt.Sprintf("%s on %s: %s", ui.Count(jobs, "job is still running", "jobs are still running"), ui.Count(len(busy), "worker", "workers"), abbreviateNames(busy))
		}
		if line != told {
			e.printStatus("%s", line)
			told = line
		}
		e.showProgress("waiting for %s", ui.Count(jobs, "job", "jobs"))
		return len(busy) == 0, nil
	})
}

// abbreviateNames lists the first few names.
func abbreviateNames(names []string) string {
	const most = 5
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return strings.Join(names, ", ")
}
