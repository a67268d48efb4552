//go:build linux

package cli

import (
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/google/jsonschema-go/jsonschema"
	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/local/bench"
	"github.com/weirbuild/weir/raftnode"
)

func newBench(e *cmdenv.Env) *cobra.Command {
	var o bench.Options
	names, help := bench.Sections()
	c := &cobra.Command{
		Use: "bench", Short: "Measure the performance of a cluster on this machine",
		Long: "Measure the performance of a cluster on this machine. weir starts real clusters, with TLS and fsync, and " +
			"compares each result with a baseline that is measured in the same run. Without --only, a run takes " +
			"up to an hour on two cores.\n\nSections:\n" + strings.TrimRight(help, "\n"),
		Args: cobra.NoArgs,
		RunE: runUntilSignal(func(ctx context.Context) error {
			self, err := os.Executable()
			if err != nil {
				return err
			}
			if _, err := e.OutputPrinter(); err != nil {
				return err
			}
			o.Binary = self
			o.Out = e.Stdout
			o.Err = e.Stderr
			o.JSON = strings.HasPrefix(e.Output, "json")
			return bench.Run(ctx, o)
		}),
	}
	c.Flags().StringSliceVar(&o.Only, "only", nil, "`sections` to run (default: all but distance and sizing)")
	c.Flags().StringSliceVar(&o.Stores, "log-store", nil,
		"Raft log `stores` for the sections lifecycle, latency and queue (default: all; for queue, "+raftnode.DefaultLogStore+")")
	c.Flags().IntSliceVar(&o.Loads, "in-flight", nil, "`numbers` of concurrent jobs for the lifecycle section (default 64,256,1024)")
	c.Flags().StringSliceVar(&o.Profiles, "profile", []string{"local", "default", "wan"}, "`profiles` for the distance section")
	c.Flags().DurationSliceVar(&o.RoundTrips, "round-trip", []time.Duration{
		0,
		10 * time.Millisecond,
		50 * time.Millisecond,
		100 * time.Millisecond,
	},
		"round-trip `times` between nodes for the distance section")
	c.Flags().DurationVar(&o.LoadDuration, "load-for", 0, "`time` of full load at each distance (default 10s)")
	c.Flags().IntSliceVar(&o.Workers, "workers", []int{2000, 10000}, "`numbers` of workers for the sizing section")
	c.Flags().BoolVar(&o.Quick, "quick", false, "measure less, for a first impression; targets that need the full size are left out")
	c.Flags().BoolVar(&o.Smoke, "smoke", false, "only check that the sections work")
	_ = c.Flags().MarkHidden("smoke") // fails only for an unknown flag
	c.Flags().StringVar(&o.Dir, "dir", "", "`directory` for all data, which is then kept (default: a temporary one)")
	e.AddOutputFlag(c)
	_ = c.RegisterFlagCompletionFunc("only", cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp))
	for _, part := range []*cobra.Command{newBenchWorkers(), newBenchClients(), newBenchNode(e)} {
		part.Hidden = true
		part.Args = cobra.NoArgs
		c.AddCommand(part)
	}
	return c
}

// figuresSchema returns the JSON schema of the results that weir bench prints.
func figuresSchema() (*jsonschema.Schema, error) { return jsonschema.For[[]bench.Figure](nil) }

// runUntilSignal returns a RunE whose context is cancelled by SIGINT or SIGTERM.
func runUntilSignal(f func(context.Context) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, _ []string) error {
		ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		return f(ctx)
	}
}

func newBenchWorkers() *cobra.Command {
	var o bench.WorkersConfig
	c := &cobra.Command{Use: "sim-workers", Short: "Simulated workers in a process of their own",
		RunE: runUntilSignal(func(ctx context.Context) error { return bench.RunWorkers(ctx, o) })}
	c.Flags().StringVar(&o.Capability, "connect", "", "worker capability")
	c.Flags().StringVar(&o.Pool, "pool", "", "pool")
	c.Flags().IntVar(&o.Workers, "workers", 1, "workers")
	c.Flags().Uint32Var(&o.Slots, "slots", 1, "slots of each")
	c.Flags().IntVar(&o.LogBytes, "log-bytes", 0, "bytes of each job's log")
	c.Flags().BoolVar(&o.Hold, "hold", false, "never finish a job")
	return c
}

func newBenchClients() *cobra.Command {
	var o bench.ClientsConfig
	c := &cobra.Command{Use: "sim-clients", Short: "Simulated clients in a process of their own",
		RunE: runUntilSignal(func(ctx context.Context) error { return bench.RunClients(ctx, o) })}
	c.Flags().StringVar(&o.Capability, "connect", "", "submit capability")
	c.Flags().StringVar(&o.Pool, "pool", "", "pool")
	c.Flags().IntVar(&o.Jobs, "jobs", 0, "jobs to submit")
	c.Flags().IntVar(&o.InFlight, "in-flight", 1, "jobs in flight")
	c.Flags().BoolVar(&o.Queue, "queue", false, "do not wait for the jobs to finish")
	return c
}

func newBenchNode(e *cmdenv.Env) *cobra.Command {
	var o bench.NodeConfig
	c := &cobra.Command{Use: "raw-node", Short: "A Raft member without weir's service",
		RunE: runUntilSignal(func(ctx context.Context) error {
			return bench.RunNode(ctx, o, hclog.New(&hclog.LoggerOptions{Name: "raw", Output: e.Stderr, Level: hclog.Info}))
		})}
	f := c.Flags()
	f.StringVar(&o.Name, "name", "", "name")
	f.StringVar(&o.DataDir, "data-dir", "", "data directory")
	f.StringVar(&o.Listen, "listen", "", "address")
	f.StringVar(&o.Advertise, "advertise", "", "address for others")
	f.StringVar(&o.HTTP, "http-listen", "", "ignored")
	f.StringVar(&o.TLSDir, "tls-dir", "", "certificates")
	f.IntVar(&o.Expect, "bootstrap-expect", 3, "nodes")
	f.StringSliceVar(&o.Join, "join", nil, "other nodes")
	f.StringVar(&o.Profile, "profile", "local", "timings")
	f.StringVar(&o.LogStore, "log-store", raftnode.DefaultLogStore, "log store")
	f.StringVar(&o.Machine, "machine", "empty", "empty or fsm")
	return c
}
