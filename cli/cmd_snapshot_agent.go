package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/snapshotagent"
	"github.com/weirbuild/weir/cli/internal/admin/snapshots"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/internal/sys/logqueue"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

type agentOptions struct {
	every  time.Duration
	keep   int
	to     string
	s3     s3.Options
	listen string
}

func newSnapshotAgent(e *cmdenv.Env) *cobra.Command {
	var o agentOptions
	c := &cobra.Command{
		Use: "agent --to DIR|s3://BUCKET/PREFIX", Short: "Store a snapshot every hour, and remove old ones",
		Long: "Store snapshots in a directory or an S3 bucket until stopped. Where two machines share that place, run it on both: " +
			"one stores the snapshots, and the other steps in if there is none. SIGHUP asks for a further snapshot at once.\n\n" +
			"S3 credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, from ~/.aws/credentials, or with --s3-role from the " +
			"machine's role. The endpoint and the region are found as by AWS's own tools: in the environment, or in ~/.aws/config.\n\n" +
			"Each flag is also a key of the --config file and an environment variable: --keep is keep in the file and WEIR_KEEP in " +
			"the environment.",
		Example: "  weir snapshot agent --connect backup.cap --to /var/backups/weir\n" +
			"  weir snapshot agent --connect backup.cap --every 15m --keep 200 \\\n    --to s3://backups/weir",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			if err := cmdline.LoadSettings(c.Flags(), os.Environ()); err != nil {
				cmdline.SalvageSetting(c.Flags(), "connect")
				reportFailedStart(ctx, e)
				return cmdenv.UsageError("%w", err)
			}
			err := o.run(ctx, e)
			if err != nil {
				reportFailedStart(ctx, e)
			}
			return err
		},
	}
	e.AddClientFlags(c)
	c.Flags().StringVar(&o.to, "to", "", "store snapshots in this `place`: a directory or s3://BUCKET/PREFIX (required)")
	o.s3.AddFlags(c.Flags())
	c.Flags().DurationVar(&o.every, "every", time.Hour, "`time` between snapshots, at least 1m")
	c.Flags().IntVar(&o.keep, "keep", 48, "`number` of snapshots to keep")
	c.Flags().StringVar(&o.listen, "metrics-listen", "127.0.0.1:7003",
		"serve /metrics, /healthz and /readyz over HTTP on this loopback `host:port`; empty: do not")
	cmdline.AddConfigFlag(c.Flags())
	return c
}

func (o *agentOptions) run(ctx context.Context, e *cmdenv.Env) error {
	switch {
	case o.to == "":
		return cmdenv.UsageError("--to is missing: name a directory or s3://BUCKET/PREFIX")
	case o.every < time.Minute:
		return cmdenv.UsageError("--every %v is too short: use at least 1m", o.every)
	case o.keep < 1:
		return cmdenv.UsageError("--keep %d is too few: keep at least one snapshot", o.keep)
	}
	store, err := o.openStore()
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	cl, err := e.NewClient(client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	requests := make(chan os.Signal, 1)
	signal.Notify(requests, syscall.SIGHUP)
	defer signal.Stop(requests)
	registry := prometheus.NewRegistry()
	registry.MustRegister(logqueue.DroppedLines)
	log := e.OpenDaemonLog(func(w io.Writer) hclog.Logger {
		return hclog.New(&hclog.LoggerOptions{Name: "backup", Output: w, TimeFormat: "2006-01-02T15:04:05.000Z07:00"})
	})
	agent := &snapshotagent.Agent{
		Interval:      o.every,
		Keep:          o.keep,
		Store:         store,
		Cluster:       agentCluster{cl},
		Log:           log,
		Metrics:       snapshotagent.NewMetrics(registry),
		ReadNodeSpace: snapshotagent.ReadNodeSpace,
		Requests:      requests,
	}
	stop, err := o.serveMetrics(agent, registry)
	if err != nil {
		return err
	}
	defer stop()
	log.Info("storing snapshots", "to", store.Location(""), "every", o.every, "keep", o.keep)
	return agent.Run(ctx)
}

// reportFailedStart tells the cluster, if it can, that this agent fails. A service with wrong
// settings starts again and again, and nobody may be reading its log.
func reportFailedStart(ctx context.Context, e *cmdenv.Env) {
	cl, err := e.NewClient(client.Options{})
	if err != nil {
		return
	}
	defer cl.Close()
	snapshotagent.ReportHealth(ctx, agentCluster{cl}, true)
}

func (o *agentOptions) openStore() (snapshotagent.Store, error) {
	switch {
	case strings.HasPrefix(o.to, s3.Scheme):
		return snapshotagent.OpenS3(o.to, o.s3)
	case strings.Contains(o.to, "://") || o.s3 != s3.Options{}:
		return nil, errors.New("--to does not name a bucket: " +
			"use s3://BUCKET/PREFIX, or a directory without --s3-endpoint, --s3-addressing and --s3-role")
	}
	return snapshotagent.OpenDir(o.to)
}

// serveMetrics serves metrics and health until stop is called.
func (o *agentOptions) serveMetrics(agent *snapshotagent.Agent, registry *prometheus.Registry) (stop func(), err error) {
	if o.listen == "" {
		return func() {}, nil
	}
	host, _, err := net.SplitHostPort(o.listen)
	isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	if err != nil || !isLoopback {
		return nil, cmdenv.UsageError("--metrics-listen %q is plain HTTP: give a loopback host:port, such as 127.0.0.1:7003", o.listen)
	}
	port, err := net.Listen("tcp", o.listen)
	if err != nil {
		return nil, fmt.Errorf("listen for --metrics-listen: %w", err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if why := agent.LastError(); why != "" {
			http.Error(w, why, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = server.Serve(port) // returns when the server is closed
	}()
	return func() { _ = server.Close(); <-ended }, nil
}

// agentCluster implements snapshotagent.Cluster with a client.
type agentCluster struct{ cl *client.Client }

func (c agentCluster) ID(ctx context.Context) (string, error) {
	members, err := c.cl.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err == nil && members.ClusterId == "" {
		err = errors.New("the cluster has no id yet: wait until its nodes have started")
	}
	return members.GetClusterId(), err
}

func (c agentCluster) Save(ctx context.Context, w io.Writer) (*pb.SnapshotFile, error) {
	return snapshots.Save(ctx, c.cl, false, w)
}

func (c agentCluster) RecordBackup(ctx context.Context, note *pb.Backup) error {
	_, err := c.cl.Backups().Note(ctx, note)
	return err
}

func (c agentCluster) ReportHealth(ctx context.Context, isFailing bool) error {
	host, err := os.Hostname()
	if err != nil {
		return err
	}
	_, err = c.cl.Backups().ReportAgent(ctx, &pb.ReportAgentRequest{Host: host, Failing: isFailing})
	return err
}
