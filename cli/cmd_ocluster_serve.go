//go:build linux

package cli

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ocluster/bridge"
	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/cli/internal/ocluster/takeover"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

// oclusterOptions are the flags of weir ocluster serve.
type oclusterOptions struct {
	listen    string
	advertise string
	key       string
	ids       string
	stateDir  string
	kinds     []string
	timeLimit time.Duration
	failLost  bool
	logLevel  string
	logJSON   bool
}

func newOClusterServe(e *cmdenv.Env) *cobra.Command {
	var o oclusterOptions
	c := &cobra.Command{
		Use: "serve --connect CAP --key FILE", Short: "Run the gateway that OCluster's programs connect to",
		Long: "Run the gateway that OCluster's programs connect to. It passes their calls on to the cluster, each with the " +
			"rights of the capability that the program uses. It stores no jobs.\n\n" +
			"Gateways with the same key can take over from each other, or serve at once behind a load balancer. " +
			"For health checks, --listen also answers /healthz and /readyz over HTTPS.\n\n" +
			"Each flag is also a key of the --config file and an environment variable: --time-limit is time-limit in the file " +
			"and WEIR_TIME_LIMIT in the environment.",
		Example: "  weir ocluster serve --connect read.cap --key /etc/weir/ocluster.pem \\\n" +
			"    --listen :9000 --advertise ci.example.org:9000",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := cmdline.LoadSettings(c.Flags(), os.Environ()); err != nil {
				return cmdenv.UsageError("%w", err)
			}
			return o.serve(c, e)
		},
	}
	e.AddClientFlags(c)
	f := c.Flags()
	f.StringVar(&o.listen, "listen", "127.0.0.1:9000", "`host:port` to listen on")
	f.StringVar(&o.advertise, "advertise", "",
		"`host:port` that clients dial, for the capabilities that ocluster-admin add-client makes (default: --listen)")
	f.StringVar(&o.key, "key", "",
		"`file` with the gateway's private key, created if missing unless --ids is given; "+
			"OCluster's --capnp-secret-key-file can be used (required)")
	f.StringVar(&o.ids, "ids", "", "`file` from weir ocluster import, which lets OCluster's own capability files work")
	f.StringVar(&o.stateDir, "state-dir", "",
		"`directory` for the state of OCluster's workers, created if missing (default: no such worker may connect)")
	f.StringSliceVar(&o.kinds, "worker-kinds", []string{"docker", "obuilder", "custom:solve"},
		"`kinds` of job that OCluster's workers build; custom:KIND is a custom one")
	f.DurationVar(&o.timeLimit, "time-limit", 24*time.Hour, "longest `time` that a build may run; a pool's own limit may be lower")
	f.BoolVar(&o.failLost, "fail-lost-builds", false,
		"fail a build that loses its worker after it has sent output, as OCluster does; "+
			"otherwise it runs again, and its log has both attempts")
	f.StringVar(&o.logLevel, "log-level", "info", "lowest `level` to log: trace, debug, info, warn or error")
	f.BoolVar(&o.logJSON, "log-json", false, "write the log as JSON, one object a line")
	cmdline.AddConfigFlag(f)
	setFlagSections(c,
		"The gateway", "connect http-proxy key ids listen advertise config",
		"Builds", "time-limit fail-lost-builds",
		"OCluster's workers", "state-dir worker-kinds",
		"Logging", "log-level log-json",
	)
	return c
}

// gatewayConfig checks the flags, loads the gateway's identity and capability, and opens its log.
func (o *oclusterOptions) gatewayConfig(e *cmdenv.Env) (c gateway.Config, err error) {
	if o.key == "" {
		return c, cmdenv.UsageError("--key is missing: name a file for the gateway's private key")
	}
	if hclog.LevelFromString(o.logLevel) == hclog.NoLevel {
		return c, cmdenv.UsageError("--log-level %q is unknown: use trace, debug, info, warn or error", o.logLevel)
	}
	if o.timeLimit < time.Second || o.timeLimit > scheduler.MaxTimeLimit {
		return c, cmdenv.UsageError("--time-limit %v: want 1s to %v", o.timeLimit, scheduler.MaxTimeLimit)
	}
	if err := o.loadIdentity(&c); err != nil {
		return c, cmdenv.UsageError("%w", err)
	}
	if c.Home, err = e.LoadCapability(); err != nil {
		return c, err
	}
	if c.HTTPProxy, err = e.ProxyURL(); err != nil {
		return c, err
	}
	c.Advertise = cmp.Or(o.advertise, o.listen)
	if host, _, err := net.SplitHostPort(c.Advertise); err != nil || host == "" || net.ParseIP(host).IsUnspecified() {
		return c, cmdenv.UsageError("--advertise is missing: clients need a host to dial, not %q", c.Advertise)
	}
	c.TimeLimit = o.timeLimit
	c.Agent = "weir-ocluster/" + Version
	host, err := os.Hostname()
	if err != nil {
		return c, fmt.Errorf("read the machine's name: %w", err)
	}
	c.Instance = host + " " + o.listen
	c.FailLostBuilds = o.failLost
	c.Show = func(w io.Writer, v *pb.PoolView) error {
		return ui.Text{W: w, Now: e.Now(), Whole: true}.Print(v, func(t *ui.Table) { showPoolView(t, v, jobview.FormatID) })
	}
	c.Logger = e.OpenDaemonLog(func(w io.Writer) hclog.Logger {
		return hclog.New(&hclog.LoggerOptions{
			Name: "ocluster", Level: hclog.LevelFromString(o.logLevel), JSONFormat: o.logJSON, Output: w,
			TimeFormat: "2006-01-02T15:04:05.000Z07:00",
		})
	})
	return c, nil
}

// loadIdentity reads the gateway's private key and, with --ids, the imported capability ids. Those
// ids work only with the key of the OCluster scheduler that they came from.
func (o *oclusterOptions) loadIdentity(c *gateway.Config) (err error) {
	if o.ids == "" {
		c.Key, err = identity.Load(o.key)
		return err
	}
	ids, err := takeover.LoadIDs(o.ids)
	if err == nil {
		c.ImportedIDs, err = ids.Table()
	}
	if err != nil {
		return fmt.Errorf("--ids: %w", err)
	}
	if len(c.ImportedIDs) == 0 {
		return fmt.Errorf("--ids %s is missing or empty: name the file that weir ocluster import wrote", o.ids)
	}
	if c.Key, err = identity.Read(o.key); err != nil {
		return err
	}
	// An import writes the admin's id last, so its presence also shows that the import finished.
	if _, ok := c.ImportedIDs[sha256.Sum256([]byte(c.Key.ServiceID("admin")))]; !ok {
		return fmt.Errorf("--ids %s does not belong to --key %s: use the scheduler's key, and let weir ocluster import finish", o.ids, o.key)
	}
	return nil
}

func (o *oclusterOptions) serve(c *cobra.Command, e *cmdenv.Env) error {
	config, err := o.gatewayConfig(e)
	if err != nil {
		return err
	}
	if o.stateDir != "" {
		if err := jobkind.Check(o.kinds); err != nil {
			return cmdenv.UsageError("--worker-kinds: %w", err)
		}
		for _, kind := range o.kinds {
			if err := bridge.CheckKind(kind); err != nil {
				config.Logger.Warn("a value of --worker-kinds matches no job that OCluster's workers build", "value", kind, "advice", err)
			}
		}
		workers := bridge.New(bridge.Config{
			Home:      config.Home,
			Key:       config.Key,
			StateDir:  o.stateDir,
			Kinds:     o.kinds,
			Version:   Version,
			HTTPProxy: config.HTTPProxy,
			Logger:    config.Logger.Named("workers"),
		})
		defer workers.Wait()
		config.Workers = workers.Serve
		config.OnLongOutage = workers.DisconnectIdle
		config.CheckDisk = workers.CheckDisk
		config.OnFullDisk = workers.DisconnectDelivered
	}
	l, err := vat.Listen(o.listen)
	if err != nil {
		return cmdenv.UsageError("--listen: %w", err)
	}
	ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	config.Logger.Info("serving OCluster's programs", "listen", l.Addr(), "advertise", config.Advertise, "key", "sha-256:"+config.Key.Digest())
	return gateway.New(config).Run(ctx, l)
}
