package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/cli/internal/ocluster/takeover"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
)

// takeoverOptions holds the flags of weir ocluster check and weir ocluster import.
type takeoverOptions struct {
	database string
	key      string
	pools    []string
	ids      string
	dryRun   bool
}

func (o *takeoverOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.database, "database", "", "`file` scheduler.db in the --state-dir of OCluster's scheduler")
	f.StringVar(&o.key, "scheduler-key", "", "`file` with the scheduler's private key, its --capnp-secret-key-file")
	f.StringSliceVar(&o.pools, "pool", nil, "`names` of pools that the database may lack: use those in the scheduler's --pools")
	_ = c.MarkFlagRequired("database")
}

func newOClusterCheck(e *cmdenv.Env) *cobra.Command {
	var o takeoverOptions
	c := &cobra.Command{
		Use: "check --database FILE", Short: "Check whether weir can take over an OCluster scheduler",
		Long: "Read the database of an OCluster scheduler, which may be running, and report what weir ocluster import would do and " +
			"what does not fit (exit code 2). It does not need a cluster.",
		Example: "  weir ocluster check --database /var/lib/ocluster-scheduler/scheduler.db",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if _, err := o.readSetup(e); err != nil {
				return err
			}
			e.PrintStatus("all of this fits")
			return nil
		},
	}
	o.addFlags(c)
	return c
}

func newOClusterImport(e *cmdenv.Env) *cobra.Command {
	var o takeoverOptions
	c := &cobra.Command{
		Use: "import --database FILE --scheduler-key FILE --ids NEW", Short: "Take over the clients and capabilities of an OCluster scheduler",
		Long: "Make the pools, clients, rates and paused workers of an OCluster scheduler in this cluster. The file for --ids lets " +
			"the gateway accept the scheduler's capability files: those of clients, workers and the admin. Stop the scheduler " +
			"first, then start weir ocluster serve with this file, with the scheduler's key and at its address.\n\n" +
			"Beside that file, worker-POOL.cap is written for weir's own workers, with the pool's key for secrets. If a pool " +
			"exists already, copy its worker capability there first.\n\n" +
			"If the command is interrupted, run it again: it continues. It does not change OCluster's files.",
		Example: "  weir ocluster import --connect admin.cap --ids /etc/weir/ocluster-ids.json \\\n" +
			"    --database /var/lib/ocluster-scheduler/scheduler.db \\\n" +
			"    --scheduler-key /var/lib/ocluster-scheduler/capnp-secrets/key.pem",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return o.run(c, e) },
	}
	e.AddClientFlags(c)
	o.addFlags(c)
	c.Flags().StringVar(&o.ids, "ids", "", "write a weir capability for each of OCluster's to this `file`, mode 0600, for the gateway")
	c.Flags().BoolVar(&o.dryRun, "dry-run", false, "only show what would be done")
	_ = c.MarkFlagRequired("scheduler-key")
	_ = c.MarkFlagRequired("ids")
	return c
}

// readSetup reads and summarizes the scheduler's database. It fails if anything cannot be imported.
func (o *takeoverOptions) readSetup(e *cmdenv.Env) (*takeover.Setup, error) {
	s, err := takeover.Read(o.database, o.pools)
	if err != nil {
		return nil, cmdenv.UsageError("%w", err)
	}
	e.PrintStatus("pools: %s", ui.OrDash(strings.Join(s.Pools, ", ")))
	for _, c := range s.Clients {
		rates := ""
		if n := len(c.Rates); n > 0 {
			rates = ", with its own rate in " + ui.Count(n, "pool", "pools")
		}
		e.PrintStatus("client %s%s", ui.Clean(c.Name), rates)
	}
	for _, pool := range s.Pools {
		if names := s.Paused[pool]; len(names) > 0 {
			e.PrintStatus("paused in pool %s: %s", ui.Clean(pool), ui.Clean(strings.Join(names, ", ")))
		}
	}
	problems := s.Problems()
	if o.key != "" {
		if _, err := identity.Read(o.key); err != nil {
			problems = append(problems, err)
		}
	}
	if len(problems) > 0 {
		return nil, cmdenv.UsageError("%s not fit; nothing was changed:\n%w\n"+
			"Change them in OCluster first; ocluster-admin forget and remove-client remove old names",
			ui.Count(len(problems), "thing does", "things do"), errors.Join(problems...))
	}
	return s, nil
}

func (o *takeoverOptions) run(c *cobra.Command, e *cmdenv.Env) error {
	s, err := o.readSetup(e)
	if err != nil {
		return err
	}
	if o.dryRun {
		e.PrintStatus("all of this fits; nothing was changed")
		return nil
	}
	m := takeover.Import{Setup: s, Logf: e.PrintStatus}
	if m.Key, err = identity.Read(o.key); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if m.IDs, err = takeover.LoadIDs(o.ids); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	if m.Home, err = e.LoadCapability(); err != nil {
		return err
	}
	return e.WithNotifyingClient(func(cl *client.Client) error {
		m.Cluster = cl
		if err := m.Run(c.Context()); err != nil {
			return fmt.Errorf("%w\nRun the same command again to continue", err)
		}
		e.PrintStatus("imported %s and %s; next, start weir ocluster serve with --key %s and --ids %s",
			ui.Count(len(s.Pools), "pool", "pools"), ui.Count(len(s.Clients), "client", "clients"), o.key, o.ids)
		return nil
	})
}
