package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/kindname"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// workerCommands are the commands that manage workers.
func workerCommands(e *cmdenv.Env) []*cobra.Command {
	return []*cobra.Command{newWorkerList(e), newWorkerShow(e), newWorkerPause(e), newWorkerUnpause(e), newWorkerDrain(e),
		newWorkerUpdate(e), newWorkerEvict(e), newWorkerExec(e), newWorkerForget(e)}
}

func newWorkerList(e *cmdenv.Env) *cobra.Command {
	var pool string
	var quiet bool
	c := &cobra.Command{
		Use: "list [POOL]", Short: "List workers", Args: cobra.MaximumNArgs(1), ValidArgsFunction: completePools(e),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 && pool != "" {
				return cmdenv.UsageError("two pools: give either %s or --pool", args[0])
			}
			pool = cmp.Or(pool, strings.Join(args, ""))
			if quiet && pool == "" {
				return cmdenv.UsageError("--quiet needs a pool: worker names are unique only within a pool")
			}
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
				list, err := cl.Admin().ListWorkers(c.Context(), &pb.ListWorkersRequest{Pool: pool, Stale: e.Stale})
				if err != nil {
					return err
				}
				return out.Print(list, func(t *ui.Table) {
					if quiet {
						cmdenv.PrintNames(t, list.Workers)
						return
					}
					listWorkers(t, list.Workers)
				})
			})
		},
	}
	c.Flags().StringVar(&pool, "pool", "", "only workers of this `pool`")
	cmdenv.AddQuietFlag(c, &quiet)
	_ = c.RegisterFlagCompletionFunc("pool", completePools(e))
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.ListWorkersReply{})
	e.AddStaleFlag(c)
	return c
}

func listWorkers(t *ui.Table, workers []*pb.Worker) {
	t.Row("POOL", "WORKER", "STATE", "SLOTS", "HEARD", "VERSION", "KINDS")
	for _, w := range workers {
		heard := "-"
		if w.Connected {
			heard = ui.Short(time.Duration(w.LastHeardMsAgo)*time.Millisecond) + " ago"
		}
		t.Row(t.Clip(w.Pool, 14), t.Clip(w.Name, 20), ui.DescribeWorkerState(w), ui.WorkerLoad(w), heard,
			t.Clip(w.Version, 12), formatKinds(t, w))
	}
}

// kindsWidth is the width of the KINDS column.
const kindsWidth = 16

// formatKinds lists as many of a worker's kinds of job as fit the column.
func formatKinds(t *ui.Table, w *pb.Worker) string {
	if len(w.Kinds) == 0 {
		return "-"
	}
	kinds := kindname.FormatAll(w.Kinds)
	if all := strings.Join(kinds, ","); t.Clip(all, kindsWidth) == all {
		return all
	}
	text := ui.Clip(kinds[0], kindsWidth)
	for i, k := range kinds[1:] {
		if len(text)+1+len(k) > kindsWidth {
			return fmt.Sprintf("%s +%d", text, len(kinds)-1-i)
		}
		text += "," + k
	}
	return text
}

func newWorkerForget(e *cmdenv.Env) *cobra.Command {
	var all bool
	c := &cobra.Command{
		Use: "forget POOL [NAME...]", Short: "Remove stopped workers from the list",
		Long: "Remove stopped workers from the list. The cluster also forgets their caches and whether they were paused. " +
			"A worker that connects under the name later is a new worker.",
		Example: "  weir worker forget linux w1 w2\n" +
			"  weir worker forget linux --all",
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: completeWorkers(e),
		RunE: func(c *cobra.Command, args []string) error {
			pool, names := args[0], args[1:]
			if all == (len(names) > 0) {
				return cmdline.WorkerChoiceError("forget", args)
			}
			return e.WithClient(func(cl *client.Client) (err error) {
				if all {
					if names, err = forgettableWorkers(c.Context(), e, cl, pool); err != nil {
						return err
					}
				}
				return forgetWorkers(c.Context(), e, cl, pool, names)
			})
		},
	}
	c.Flags().BoolVar(&all, "all", false, "all workers of the pool that are not connected, not paused and cannot be running a job")
	e.AddClientFlags(c)
	return c
}

// forgetWorkers removes the named workers from the cluster's list. If the cluster refuses to remove
// a worker, it continues, and returns an error that names all refused workers.
func forgetWorkers(ctx context.Context, e *cmdenv.Env, cl *client.Client, pool string, names []string) error {
	var kept []string
	for _, name := range names {
		_, err := cl.Admin().ForgetWorker(ctx, &pb.ForgetWorkerRequest{Pool: pool, Name: name})
		switch {
		case err == nil:
			e.PrintStatus("removed worker %s of pool %s", name, pool)
		case len(names) == 1 || cmdenv.ExitCode(err) != cmdenv.ExitRefused:
			return err
		default:
			e.PrintStatus("%s", cmdenv.ErrorMessage(err))
			kept = append(kept, name)
		}
	}
	if len(kept) > 0 {
		return cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("%d of %d workers were not removed: %s",
			len(kept), len(names), strings.Join(kept, " ")))
	}
	return nil
}

// forgettableWorkers returns the pool's workers that are disconnected and run no job. It leaves out
// paused workers, because their operator expects them back.
func forgettableWorkers(ctx context.Context, e *cmdenv.Env, cl *client.Client, pool string) (names []string, err error) {
	list, err := cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: pool})
	if err != nil {
		return nil, err
	}
	paused := 0
	for _, w := range list.Workers {
		switch {
		case w.Connected || w.Running > 0:
		case w.Pause != nil:
			paused++
		default:
			names = append(names, w.Name)
		}
	}
	if paused > 0 {
		e.PrintStatus("kept %s: name them to remove them", ui.Count(paused, "paused worker", "paused workers"))
	} else if len(names) == 0 {
		e.PrintStatus("pool %s has no stopped workers", pool)
	}
	return names, nil
}
