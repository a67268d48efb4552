package cli

import (
	"bufio"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/simreport"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/sim"
)

const simHelp = `Simulate the scheduler in virtual time, without a cluster. The state machine and the planner are the real ones; workers and builds are simulated.

FILE (- reads standard input) has one event a line. A # starts a comment:

  costs cached=2s uncached=10s          decide as OCluster, with fixed job times
  policy learn=on steal=on shares=load  the defaults again
  policy shares=ocluster                only OCluster's rule for shares
  policy reserve-memory=off             ignore the memory of jobs
  worker NAME slots=N [labels=k=v,..]   the worker connects and is ready
             [extra-slots=N] [memory=16GiB] [step-memory=4GiB]
  limits [running=N] [per-client=N] [wide-after=60s]
  leave NAME | pause NAME | unpause NAME | forget NAME
  rate CLIENT R
  submit JOB client=C [hint=H] [urgent] [slots=N] [labels=k=v,..]
             [concurrency=KEY=N] [priority=N] [memory=6GiB]
             [interactive]              as from weir exec
             [takes=CACHED/UNCACHED]    with takes, the job ends by itself
  finish JOB [failed] | cancel JOB
  advance 30s
  failover                              a new leader starts from a snapshot
  show                                  print the pool, as weir pool show does

The output lists the scheduler's decisions: "start JOB WORKER", "end JOB OUTCOME".

With --workload, weir simulates a generated load under two policies and compares the results. Without --policy, these are OCluster's, with fixed job times, and the default policy.`

func newSim(e *cmdenv.Env) *cobra.Command {
	var times bool
	var load simreport.WorkloadOptions
	c := &cobra.Command{
		Use: "sim {FILE | --workload FILE}", Short: "Simulate the scheduler in virtual time", Long: simHelp,
		Example: "  weir sim --times morning.sim\n  weir sim --workload examples/sim/opam-ci.json --seeds 3 --chart ci.svg",
		Args: func(c *cobra.Command, args []string) error {
			if load.File != "" && len(args) > 0 {
				return cmdenv.UsageError("give a script (%s) or --workload, not both", args[0])
			}
			if load.File != "" {
				return nil
			}
			return cobra.ExactArgs(1)(c, args)
		},
		RunE: func(_ *cobra.Command, args []string) error {
			if load.File != "" {
				return simreport.Compare(e, load)
			}
			return e.WithInput(args[0], func(r io.Reader) error { return runScript(e, r, times) })
		},
	}
	c.Flags().BoolVar(&times, "times", false, "print the virtual time before each line")
	c.Flags().StringVar(&load.File, "workload", "", "simulate the load that this `file` describes")
	c.Flags().StringArrayVar(&load.Policies, "policy", nil, "`policy` to simulate, e.g. "+sim.Default.String()+"; may be given twice")
	c.Flags().IntVar(&load.Seeds, "seeds", 0, "`number` of the load's seeds to use (default: all)")
	c.Flags().StringVar(&load.Chart, "chart", "", "draw the queue and the busy slots of the first seed to this .svg or .png `file`")
	return c
}

func runScript(e *cmdenv.Env, r io.Reader, times bool) error {
	s, err := sim.NewScript()
	if err != nil {
		return err
	}
	out := bufio.NewWriter(e.Stdout)
	s.Print = func(at time.Duration, line string) {
		if times {
			line = at.String() + " " + line
		}
		fmt.Fprintln(out, line)
	}
	name := func(id uint64) string { return ui.Clip(s.Name(id), 12) }
	s.Show = func(now time.Time, pool *pb.PoolView) error {
		return ui.Text{W: out, Now: now}.Print(pool, func(t *ui.Table) { showPoolView(t, pool, name) })
	}
	err = s.Run(r)
	if flushErr := out.Flush(); flushErr != nil {
		return flushErr
	}
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	return nil
}
